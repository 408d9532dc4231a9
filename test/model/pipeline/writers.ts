import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { isOutboxError } from '../../../src/base/errors.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { rowKey } from '../../../src/table/row.ts'
import type { AttributeWrite } from '../../../src/transaction/item-forms.ts'
import type { Process } from '../simulator/process.ts'
import { REGION } from '../simulator/simulator.ts'
import type { WriteResult } from './observations.ts'
import type { Step } from './plan.ts'
import { REFUSED, type World } from './world.ts'

const FLOOD = 120
const MIXED = 32

type Transaction = {
  readonly events: readonly NewEvent[]
  readonly writes?: readonly AttributeWrite[]
  readonly onExisting?: 'cancel' | 'commit'
  readonly region?: string
  readonly isJob?: boolean
}

/** Performs a step that writes events. Each step gets its own producer process, which can crash during the call. */
export async function write(world: World, step: Step, number: string): Promise<void> {
  const process = world.spawn('writer')
  if (step.do === 'flood') return flood(world, process, { step, number })
  const transaction = await transactionOf(world, process, { step, number })
  if (transaction === undefined) return
  await transact(world, process, { transaction, number })
}

async function transactionOf(
  world: World,
  process: Process,
  { step, number }: { readonly step: Step; readonly number: string },
): Promise<Transaction | undefined> {
  switch (step.do) {
    case 'auto':
      return {
        events: Array.from({ length: step.count }, (_, n) => ({
          ...base(
            {
              type: step.type,
              trait: step.trait === 'refused' && n !== Math.min(1, step.count - 1) ? undefined : step.trait,
            },
            n,
          ),
          group: step.group,
          // Give every second event a key, because a grouped event with a key is stored with an extra row.
          ...(n % 2 === 0 ? { key: `${number}.${n}` } : {}),
        })),
      }
    case 'mixed':
      return {
        events: Array.from({ length: MIXED }, (_, n) => {
          return { ...base({ type: n === 0 ? 'both' : 'one' }, n), group: step.group, sequence: 'auto' as const }
        }),
      }
    case 'timers':
      return {
        events: Array.from({ length: step.count }, (_, n) => ({
          ...base(step, n),
          group: step.group,
          deliverAt: process.clock.now() + step.seconds * 1000,
          ...(n === 0 && step.isNamed && { timer: step.group }),
          ...(n % 2 === 1 && { key: `${number}.${n}` }),
        })),
      }
    case 'numbered':
      return numbered(world, process, step)
    case 'sparse': {
      const group = `sparse-${step.group}`
      const highest = await version(world, process, group)
      const sequence = highest + 2
      return { events: [{ ...base(step, sequence), group, sequence }], writes: [setVersion(group, highest, sequence)] }
    }
    case 'late': {
      const group = `late-${step.group}`
      const highest = await version(world, process, group)
      const jump = (sequence: number) => ({ ...base(step, sequence), group, sequence })
      const first: Transaction = { events: [jump(highest + 2)], writes: [setVersion(group, highest, highest + 2)] }
      const later = world.spawn('writer')
      world.scheduler.in(Math.floor(world.randomAt('late', group, highest) * 5000), () => {
        void transact(world, later, { transaction: { events: [jump(highest + 1)] }, number: `${number} late` })
      })
      return first
    }
    case 'keyed':
      return {
        events: [{ ...base(step, step.content), key: step.key, ...(step.key === 'm' ? { group: 'keyed' } : {}) }],
        onExisting: step.onExisting,
      }
    case 'job':
      return { events: [{ ...base({ type: 'one' }, 0), key: step.key }], writes: [once(step.key)], isJob: true }
    case 'many':
      return {
        events: Array.from({ length: step.count }, (_, n) => ({ ...base({ type: 'one' }, n), key: `${step.key}${n}` })),
      }
    case 'doomed':
      return { events: [{ ...base({ type: 'one' }, 0), key: step.key }], writes: [impossible()] }
    case 'foreign-region':
      return { events: [{ ...base({ type: 'one' }, 0), key: step.key }], region: 'ap-south-2' }
    default:
      return undefined
  }
}

/** The base for a flood's explicit sequence numbers. Automatic numbers can only follow numbers of this magnitude. */
const SPARSE_FROM = 2e13

/** Writes more events to one group than the relay reads when it searches backward for the oldest pending row. */
async function flood(
  world: World,
  process: Process,
  { step: { group, sparse }, number }: { readonly step: Step & { do: 'flood' }; readonly number: string },
): Promise<void> {
  for (const part of [0, 1]) {
    const numbers = Array.from({ length: FLOOD / 2 }, (_, n) => SPARSE_FROM + (part * (FLOOD / 2) + n + 1) * 2)
    const events = numbers.map((sequence) => {
      const event = { source: 'shop', type: 'one', data: { flood: true }, group }
      return sparse ? { ...event, sequence } : { ...event, sequence: 'auto' as const }
    })
    await transact(world, process, { transaction: { events }, number: `${number} ${part}` })
  }
}

async function numbered(world: World, process: Process, step: Step & { do: 'numbered' }): Promise<Transaction> {
  const group = `own-${step.group}`
  const highest = await version(world, process, group)
  const events = Array.from({ length: step.count }, (_, n) => ({ ...base(step, n), group, sequence: highest + 1 + n }))
  return { events, writes: [setVersion(group, highest, highest + step.count)] }
}

/**
 * Calls `outbox.transact`, and records the outcome that it reports. The transaction also increments the counter `mark`,
 * from which the final checks learn the real outcome.
 */
async function transact(
  world: World,
  process: Process,
  { transaction, number }: { readonly transaction: Transaction; readonly number: string },
): Promise<void> {
  const { events, writes = [], onExisting = 'cancel', region = REGION } = transaction
  const { observations, transcript } = world
  const client = world.dynamo.clientFor(process)
  const outbox = createOutbox({ client, tableName: 'outbox', clock: process.clock, region })
  const mark = `mark ${number}`
  const report = (said: WriteResult['said']): void => {
    observations.results.set(mark, { mark, said })
    transcript.tell(process.name, said === 'nothing' ? 'calls transact' : `transact has reported: ${said}`)
  }
  report('nothing')
  const counted = {
    Update: {
      TableName: 'data',
      Key: itemKey(mark),
      UpdateExpression: 'ADD n :one',
      ExpressionAttributeValues: { ':one': { N: '1' } },
    },
  }
  try {
    const { duplicate } = await outbox.transact({ writes: [counted, ...writes], events, onExisting })
    report(duplicate ? 'duplicate' : 'committed')
    if (duplicate) checkSame(world, events)
  } catch (error) {
    if (!isOutboxError(error))
      return observations.violation(`transact may throw only an OutboxError, but it threw ${String(error)}`)
    if (error.code.startsWith('INVALID'))
      observations.violation(`${mark}: transact rejected a valid call as invalid: ${error.message}`)
    if (error.code === 'CONDITION_FAILED' && transaction.isJob === true && isStored(world, events))
      observations.violation(
        `${mark}: transact threw ${error.code} for a repeated call whose event is stored; expected a duplicate`,
      )
    report(error.code === 'OUTCOME_UNKNOWN' ? 'unknown' : 'failed')
    if (error.code === 'OUTCOME_UNKNOWN' && isProven(world, process, { mark, events }))
      observations.violation(
        `${mark}: transact threw OUTCOME_UNKNOWN, although reading its rows would have confirmed the commit`,
      )
  }
}

function base({ type, trait }: { readonly type: string; readonly trait?: string | undefined }, n: number) {
  // The text tests the encoding: SQS rejects an unescaped U+FFFF, but accepts an emoji.
  const traits = { ...(trait === 'follow' ? { follow: true } : {}), ...(trait === 'refused' ? { REFUSED } : {}) }
  return { source: 'shop', type, data: { n, text: '\uffff\u{1f600}', ...traits } }
}

async function version(world: World, process: Process, group: string): Promise<number> {
  const client = world.dynamo.clientFor(process)
  const input = { TableName: 'data', Key: itemKey(`version ${group}`), ConsistentRead: true }
  const { Item } = await client.send(new GetItemCommand(input))
  return Number(Item?.version?.N ?? 0)
}

function setVersion(group: string, from: number, to: number): AttributeWrite {
  return {
    Update: {
      TableName: 'data',
      Key: itemKey(`version ${group}`),
      UpdateExpression: 'SET version = :to',
      ConditionExpression: from === 0 ? 'attribute_not_exists(pk)' : 'version = :from',
      ExpressionAttributeValues: { ':to': { N: String(to) }, ...(from === 0 ? {} : { ':from': { N: String(from) } }) },
    },
  }
}

/** Returns a write that succeeds only once for each job. Its condition fails if the job is repeated. */
function once(job: string): AttributeWrite {
  const Put = { TableName: 'data', Item: itemKey(`job ${job}`), ConditionExpression: 'attribute_not_exists(pk)' }
  return { Put }
}

/** Whether the producer could have confirmed its commit: the transaction was applied, and no fault hit its reads. */
function isProven(
  { data, wire }: World,
  process: Process,
  { mark, events }: { readonly mark: string; readonly events: readonly NewEvent[] },
): boolean {
  const couldRead = wire.met(process).every((met) => met.endsWith('TransactWriteItems') && !met.startsWith('cut-off'))
  return couldRead && events.length > 0 && data.get(mark, '-') !== undefined
}

function isStored({ outbox }: World, events: readonly NewEvent[]): boolean {
  return events.some(({ source, key = '' }) => outbox.get(`${rowKey({ source, key }).pk}`, '-') !== undefined)
}

/** Checks that the events that `transact` reported as duplicates have the same data as the stored ones. */
function checkSame({ outbox, observations }: World, events: readonly NewEvent[]): void {
  for (const { source, key, data } of events) {
    if (key === undefined) continue
    const { pk, sk } = rowKey({ source, key })
    const body = outbox.get(pk, sk)?.body?.S
    if (body !== undefined && !body.includes(`"n":${(data as { n: number }).n},`))
      observations.violation(`${key}: transact reported a duplicate, but the stored data differs`)
  }
}

function impossible(): AttributeWrite {
  return { ConditionCheck: { TableName: 'data', Key: itemKey('nowhere'), ConditionExpression: 'attribute_exists(pk)' } }
}

function itemKey(name: string) {
  return { pk: { S: name }, sk: { S: '-' } }
}
