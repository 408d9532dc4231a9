import assert from 'node:assert/strict'
import { type AttributeValue, type DynamoDBClient, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../../src/aws/marshal.ts'
import { systemClock } from '../../../src/base/clock.ts'
import { describeThrown } from '../../../src/base/thrown.ts'
import { createSendState, relayRows } from '../../../src/dispatch/relay-rows.ts'
import type { Claim, ClaimRequest } from '../../../src/ledger/claim/decide-claim.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { NEVER_DUE, NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import type { Ledger } from '../../../src/ledger/ledger.ts'
import { fireTimers } from '../../../src/relay/fire-timers.ts'
import { beginRun, wireRelay } from '../../../src/relay/run.ts'
import { DAY } from '../../support/durations.ts'
import { keyOfRow, REGION, type RowOptions, unorderedRow } from '../../support/outbox-rows.ts'

/*
 * One case for each shape of PartiQL that the product sends. A case never writes a statement itself: it brings a row into
 * a state, and calls the product.
 */

export type Tables = { readonly client: DynamoDBClient; readonly outboxTable: string; readonly ledgerTable: string }
export type Item = Record<string, AttributeValue>

export type Prepared = {
  readonly TableName: string
  readonly Key: Item
  /** Makes the product send the statement. Returns whether the product has seen that it was applied. */
  readonly act: () => Promise<boolean>
  /** The row as another process leaves it, so that the statement's condition fails. */
  readonly rival: Item
}

/** `id` is new for each run. */
type Prepare = (tables: Tables, id: string) => Promise<Prepared>

/** What one process knows of an event. */
type Handling = { readonly ledger: Ledger; readonly id: string; claim?: Claim; days: number }
type Step = (handling: Handling) => Promise<{ readonly status: string }>

const NAME = 'check/handler'
const event = { source: 'check', type: 'checked', key: 'k', group: 'g', sequence: 1 }

const claim =
  (more: Partial<ClaimRequest> = {}): Step =>
  async (handling) => {
    const backoff = { firstSeconds: 0, capSeconds: 0 }
    const request = { id: handling.id, name: NAME, round: 0, lease: 1, alone: false, maxAttempts: 8, backoff }
    const outcome = await handling.ledger.claim({ ...request, about: { event }, ...more })
    if (outcome.status === 'claimed') handling.claim = outcome.claim
    return outcome
  }
const asOwner =
  (write: (ledger: Ledger, claim: Claim) => ReturnType<Step>): Step =>
  ({ ledger, claim }) =>
    write(ledger, claim ?? assert.fail('The case has no claim before this step'))
const failure = { attempts: 1, due: 1, reason: 'a check' }
const complete = asOwner((ledger, own) => ledger.complete(own))
const fail = asOwner((ledger, own) => ledger.fail(own, { ...failure, thrown: describeThrown(new Error('a check')) }))
const giveUp = asOwner((ledger, own) => ledger.fail(own, { ...failure, due: NEVER_DUE }))
const release = asOwner((ledger, own) => ledger.release(own, failure))
const withdraw = asOwner((ledger, own) => ledger.withdraw(own))
const TURN = { name: 'check', runs: 5, perSeconds: 1, at: 1 }
const awaitTurn = asOwner((ledger, own) => ledger.limits?.awaitTurn(own, TURN, 1) ?? assert.fail('no limits'))
const expire: Step = async (handling) => {
  handling.days += 31
  return { status: 'written' }
}
/** A message of another program has no event that the row could name. */
const FOREIGN = { about: undefined }

/** The last step sends the statement. */
function inLedger(...steps: readonly Step[]): Prepare {
  return async ({ client, ledgerTable: TableName }, id) => {
    const clock = { ...systemClock, now: () => systemClock.now() + handling.days * DAY }
    const handling: Handling = {
      ledger: createLedger({ client, tableName: TableName, clock, keepDays: 30 }),
      id,
      days: 0,
    }
    const isDone = async (step: Step | undefined) =>
      ['claimed', 'written'].includes((await step?.(handling))?.status ?? '')
    for (const step of steps.slice(0, -1)) assert(await isDone(step), 'An earlier step of the case has failed')
    const key = { pk: id, sk: NAME }
    const numbers = { lease: 0, attempts: 0, runs: 1, due: 0, changed: 0, round: 9, expires: NEVER_EXPIRES }
    const rival = marshalItem({ ...key, ...numbers, status: 'done', token: 'rival' })
    return { TableName, Key: marshalItem(key), act: () => isDone(steps.at(-1)), rival }
  }
}

const SILENT = { info: () => {}, warn: () => {}, error: () => {} }

/** The relay sends a pending row and marks it. It fires a row that waits. */
function inOutbox(options: RowOptions, changed: Item): Prepare {
  return async ({ client, outboxTable: TableName }, id) => {
    const image = unorderedRow(id, options)
    const key = keyOfRow(image)
    await client.send(new PutItemCommand({ TableName, Item: image as Item }))
    const settings = { client, tableName: TableName, region: REGION, routes: [{ to: [] }], logger: SILENT }
    const act = async (): Promise<boolean> => {
      const run = beginRun(await wireRelay('check', settings)(), 120_000)
      if (options.shard === WAITING.shard) await fireTimers(run, [key])
      else await relayRows(run, createSendState(), { parsedRows: [run.read(image)], readAt: run.clock.now() })
      await run.marker.flush()
      return run.counted('relayed') === 1
    }
    return { TableName, Key: marshalItem(key), act, rival: { ...(image as Item), ...changed } }
  }
}

const WAITING = { shard: 't#0', due: 1 }
const WITHOUT_ID = { extra: { id: undefined } }
const [REDRIVEN, REPLACED] = [{ redrives: { N: '2' } }, { id: { S: 'rival' } }]

export const STATEMENT_CASES: Readonly<Record<string, Prepare>> = {
  'mark a row as relayed': inOutbox({}, REDRIVEN),
  'mark a row without an id': inOutbox(WITHOUT_ID, REPLACED),
  'mark a redriven row': inOutbox({ redrives: 1 }, REDRIVEN),
  'mark a redriven row without an id': inOutbox({ redrives: 1, ...WITHOUT_ID }, REPLACED),
  'fire a timer': inOutbox(WAITING, REPLACED),
  'fire a timer without an id': inOutbox({ ...WAITING, ...WITHOUT_ID }, REPLACED),
  'claim an event': inLedger(claim()),
  'claim a foreign message': inLedger(claim(FOREIGN)),
  'complete an event': inLedger(claim(), complete),
  'complete an event after a retry': inLedger(claim(), fail, claim(), complete),
  'store a failure': inLedger(claim(), fail),
  'store a wait': inLedger(claim(), release),
  'withdraw an early claim': inLedger(claim(), withdraw),
  'claim an event after a withdrawal': inLedger(claim(), withdraw, claim()),
  'wait for a turn': inLedger(claim(), awaitTurn),
  'store a failure after a wait': inLedger(claim(), release, claim(), fail),
  'give up after a wait': inLedger(claim(), release, claim(), giveUp),
  'claim an event again': inLedger(claim(), fail, claim()),
  'claim a later event with the same hashed id': inLedger(claim(), fail, claim({ round: 1, life: 1 })),
  'claim a replayed event': inLedger(claim(), complete, claim({ round: 1 })),
  'claim a replayed foreign message': inLedger(claim(FOREIGN), complete, claim({ ...FOREIGN, round: 1 })),
  'claim an event whose row has expired': inLedger(claim(), complete, expire, claim()),
  'claim a foreign message whose row has expired': inLedger(claim(FOREIGN), complete, expire, claim(FOREIGN)),
}
