import { GetCommand } from '@aws-sdk/lib-dynamodb'
import { createOutbox, type DocumentWrite, isOutboxError, type NewEvent } from '../../../../src/index.ts'
import { between, type Random } from '../faults/decide-fault.ts'
import {
  EFFECTS_TABLE,
  type EventData,
  FAR_MS,
  HANDLER_FAULTS,
  type HandlerFault,
  HOLDING,
  HOLDING_BY_DEFAULT,
  RENAMED,
  RETRIED,
  SIDE_MAX_BYTES,
  TYPES,
  WORKER_SOURCE,
} from '../plan.ts'
import type { ProcessContext } from './process-context.ts'

/** One transaction. It also writes a record of itself. */
export type Plan = {
  /**
   * `plain`: events with 'auto' numbers, and events without a group. `collected`: the same with `collect`, and events
   * of an inner one that throws. `refused`: the writer's own condition fails. `numbered`: events with their own
   * numbers, and an aggregate with a version. `keyed`: the first event may be stored already, with the same content or
   * another one. `timed`: its event sets a timer that others set too. Without an event, it clears the timer.
   * `tasks`: events for workers.
   */
  readonly kind: keyof typeof KINDS
  readonly events: readonly NewEvent<EventData>[]
  readonly aggregate?: string
  readonly timer?: { readonly name: string; readonly aheadMs: number }
  /** The key that others may use too. `cancel` makes it the idempotency key of the transaction. */
  readonly shared?: { readonly key: string; readonly variant: number; readonly mode: 'cancel' | 'commit' }
}

/** The weights of the kinds of transactions, and of the events in them. */
const KINDS = { plain: 56, numbered: 22, keyed: 12, collected: 6, refused: 4, timed: 25, tasks: 15 }
const ORDERED = { step: 42, pair: 8, ping: 30, both: 10, aside: 10 }
const UNORDERED = { bell: 8, note: 2, both: 1, load: 1 }
const GROUPS = 120
/** The share of transactions with so many events of one group that the relay hands them over. */
const BURSTS = 0.02
const TIMERS = 6
const AGGREGATES = 16

/** Returns one of the names. Names with a higher weight are more likely. */
function pick<Name extends string>(random: Random, weights: Readonly<Record<Name, number>>): Name {
  const names = Object.keys(weights) as Name[]
  let left = random() * names.reduce((sum, name) => sum + weights[name], 0)
  return names.find((name) => {
    left -= weights[name]
    return left < 0
  }) as Name
}

function whole(random: Random, from: number, to: number): number {
  return Math.floor(between(random, from, to + 1))
}

/** `count`: how many transactions this writer has written before. */
export function planTransaction(random: Random, tx: string, count: number): Plan {
  const kind = pick(random, KINDS)
  if (kind === 'numbered') {
    const aggregate = `v${whole(random, 0, AGGREGATES - 1)}`
    const events = Array.from({ length: whole(random, 1, 4) }, (_, n) => {
      const type = pick(random, ORDERED)
      return { source: 'depot', type, group: aggregate, sequence: n + 1, data: dataOf(random, type, tx) }
    })
    return { kind, aggregate, events }
  }
  if (kind === 'tasks') {
    const groups = [undefined, ...Array(whole(random, 1, 4)).fill(`w${whole(random, 0, 9)}`)]
    const events = groups.map((group) => ({
      source: WORKER_SOURCE,
      type: 'task',
      group,
      data: dataOf(random, 'task', tx),
    }))
    return { kind, events: [...events, { source: WORKER_SOURCE, type: 'haul', data: dataOf(random, 'haul', tx) }] }
  }
  if (kind === 'timed') {
    const timer = { name: `t${whole(random, 1, TIMERS)}`, aheadMs: random() < 0.4 ? FAR_MS : whole(random, 1, 30_000) }
    if (random() < 0.2) return { kind, timer, events: [] }
    // Half of the timers join one of the three busy groups, where they race with its producers.
    const names = random() < 0.5 ? { type: 'step', group: `g${whole(random, 0, 2)}` } : { type: 'bell' }
    return { kind, timer, events: [{ source: 'shop', ...names, data: { tx } }] }
  }
  if (kind !== 'keyed') return { kind, events: mixedEvents(random, tx) }
  // A key that other writers use too, usually with the same content.
  const key = `shared-${Math.floor(count / 10) * 4 + whole(random, 0, 30)}`
  const variant = random() < 0.1 ? 1 : 0
  const mode = pick(random, { cancel: 2, commit: 1 })
  const more = mode === 'commit' ? mixedEvents(random, tx) : []
  return {
    kind,
    shared: { key, variant, mode },
    events: [{ source: 'depot', type: 'note', key, data: { variant } }, ...more],
  }
}

function mixedEvents(random: Random, tx: string): NewEvent<EventData>[] {
  const groups = Array.from({ length: random() < 0.7 ? 1 : 2 }, () => {
    // Three groups get a fifth of all events.
    return random() < 0.2 ? `g${whole(random, 0, 2)}` : `g${whole(random, 3, GROUPS - 1)}`
  })
  const ordered = groups.flatMap((group, at) =>
    Array.from({ length: at === 0 && random() < BURSTS ? 27 : whole(random, 2, 5) }, (_, n): NewEvent<EventData> => {
      const type = pick(random, ORDERED)
      const key = random() < 0.3 ? { key: `own-${tx}-${at}-${n}` } : {}
      return { source: 'shop', type, group, ...key, data: dataOf(random, type, tx) }
    }),
  )
  const unordered = Array.from({ length: whole(random, 0, 16) }, (_, n): NewEvent<EventData> => {
    const type = pick(random, UNORDERED)
    return { source: 'shop', type, key: `own-${tx}-${n}`, data: dataOf(random, type, tx) }
  })
  return [...ordered, ...unordered]
}

function dataOf(random: Random, type: string, tx: string): EventData {
  const { to = [], handlers = [] } = TYPES[type] ?? {}
  const handler = handlers[whole(random, 0, handlers.length - 1)]
  const none = 1 - Object.values(HANDLER_FAULTS).reduce((sum, share) => sum + share, 0)
  // Dead letters matter most where they hold a group, and in the few events of workers.
  const isFragile = handler === HOLDING || handler === HOLDING_BY_DEFAULT || type === 'task'
  // A retry lets an event meet both names of a renamed handler.
  const retries = handlers.some((one) => RENAMED.has(one)) && { fails: 1 }
  const kind = pick(random, { none, ...HANDLER_FAULTS, ...(isFragile && { permanent: 0.03 }), ...retries })
  const handlerFault: HandlerFault | undefined =
    kind === 'none' || handler === undefined ? undefined : { handler, kind, times: whole(random, 1, 3) }
  const isApplied = handlers.includes('main/apply')
  return {
    tx,
    handlerFault,
    follow: isApplied && random() < 0.08 ? true : undefined,
    trail: isApplied && random() < 0.08 ? `t${whole(random, 0, 5)}` : undefined,
    pad: to.includes('side') && random() < 0.02 ? 'x'.repeat(SIDE_MAX_BYTES) : undefined,
  }
}

/** An event that becomes a dead letter of the holding handler, and one behind it, in a busy and in a quiet group. */
export function planHolds(tx: string): Plan {
  const events = Object.entries({ g0: 'permanent', g3: 'worn' } as const).flatMap(([group, kind]) => {
    const handlerFault: HandlerFault = { handler: HOLDING, kind, times: 1 }
    return [{ tx, handlerFault }, { tx }].map((data) => ({ source: 'shop', type: 'step', group, data }))
  })
  return { kind: 'plain', events }
}

/** An event that blocks the event loop, and a slow neighbor that would just keep its time limit. */
export function planBlock(tx: string): Plan {
  const events = (['blocks', 'slow'] as const).map((kind) => {
    const handlerFault: HandlerFault = { handler: 'plain/record', kind, times: 1 }
    return { source: 'shop', type: 'note', data: { tx, handlerFault } }
  })
  return { kind: 'plain', events }
}

/** Writes events that a renamed handler, or the one beside it, retries. So both versions get them. */
export async function writeRenamed(processContext: ProcessContext): Promise<void> {
  for (const [kind, source, type] of [
    ['plain', 'shop', 'load'],
    ['tasks', WORKER_SOURCE, 'haul'],
  ] as const)
    await writeOne(processContext, (tx) => {
      const faults = (TYPES[type]?.handlers ?? []).map(
        (handler): HandlerFault => ({ handler, kind: 'fails', times: 3 }),
      )
      return {
        kind,
        events: [...faults, ...faults].map((handlerFault) => ({ source, type, data: { tx, handlerFault } })),
      }
    })
}

/** Writes events with and without a group that need a retry. It uses the true time, so that their rows are not due. */
export function writeRetried(processContext: ProcessContext): Promise<void> {
  const { documentClient, outboxTable: tableName, trueClock: clock } = processContext
  return writeOne({ ...processContext, outbox: createOutbox({ documentClient, tableName, clock }) }, (tx) => {
    const name = RETRIED + tx
    const names = [{ key: name }, { group: name }, { group: name }]
    return { kind: 'plain', events: names.map((one) => ({ source: 'shop', type: 'both', data: { tx }, ...one })) }
  })
}

let count = 0

/** Sends one transaction, and notes its outcome. */
export async function writeOne(processContext: ProcessContext, planned?: (tx: string) => Plan): Promise<void> {
  const { name, trueClock, note } = processContext
  const tx = `${name}.${++count}`
  const plan = planned?.(tx) ?? planTransaction(trueClock.random, tx, count)
  try {
    const { duplicate } = await send(processContext, tx, plan)
    note({ kind: 'outcome', tx, outcome: duplicate ? 'duplicate' : 'committed' })
  } catch (error) {
    note({ kind: 'outcome', tx, outcome: isOutboxError(error) ? error.code : String(error) })
  }
}

async function send({ documentClient, outbox, workerOutbox, clock }: ProcessContext, tx: string, plan: Plan) {
  const { kind, events, aggregate, shared, timer } = plan
  const own = shared === undefined ? events.length : events.length - 1
  const record: DocumentWrite = {
    Put: {
      TableName: EFFECTS_TABLE,
      Item: { pk: `TX#${tx}`, events: own, shared },
      ConditionExpression: 'attribute_not_exists(pk)',
    },
  }
  if (timer !== undefined) {
    const timed = events.map((event) => ({ ...event, timer: timer.name, deliverAt: clock.now() + timer.aheadMs }))
    const cancels = timed.length === 0 ? [{ source: 'shop', timer: timer.name }] : []
    return outbox.transact({ writes: [record], events: timed, cancels })
  }
  if (kind === 'tasks') return workerOutbox.transact({ writes: [record], events })
  if (kind === 'collected')
    return outbox.collect(async (work) => {
      work.write(record)
      await work.collect((inner) => inner.enqueue(...events))
      const dropped = work.collect((inner) => {
        inner.enqueue({ source: 'shop', type: 'bell', key: `dropped-${tx}`, data: { tx } })
        throw new Error('dropped')
      })
      await dropped.catch(() => {})
    })
  if (kind === 'refused') {
    const Key = { pk: 'nothing' }
    const check = { ConditionCheck: { TableName: EFFECTS_TABLE, Key, ConditionExpression: 'attribute_exists(pk)' } }
    return outbox.transact({ writes: [record, check], events })
  }
  if (aggregate === undefined)
    return outbox.transact({ writes: [record], events, ...(shared && { onExisting: shared.mode }) })

  const Key = { pk: `A#${aggregate}` }
  const { Item } = await documentClient.send(new GetCommand({ TableName: EFFECTS_TABLE, Key, ConsistentRead: true }))
  const version = Number(Item?.['version'] ?? 0)
  const advance: DocumentWrite = {
    Update: {
      TableName: EFFECTS_TABLE,
      Key,
      UpdateExpression: 'SET version = :next',
      ConditionExpression: version === 0 ? 'attribute_not_exists(version)' : 'version = :seen',
      ExpressionAttributeValues: { ':next': version + events.length, ...(version === 0 ? {} : { ':seen': version }) },
    },
  }
  const numbered = events.map((event, n) => ({ ...event, sequence: version + n + 1 }))
  return outbox.transact({ writes: [record, advance], events: numbered as NewEvent[] })
}
