import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { recordOperatorAction } from '../../../src/ledger/operations/change-ledger-entry.ts'
import { readLedgerEntry } from '../../../src/ledger/store/ledger-entries.ts'
import { discard, redrive } from '../../../src/ops/dead-letters/redrive.ts'
import { forget } from '../../../src/ops/forget/forget.ts'
import { WHAT_STAYS } from '../../../src/ops/forget/what-stays.ts'
import { showEvent } from '../../../src/ops/show/show-event.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { sendLetter } from '../../support/dead-letters.ts'
import { addFaults } from '../../support/faults/faults.ts'
import { eventId } from '../../support/identity.ts'
import { orderedRow, relayedRow, row, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { bodyOf, rowNames } from '../../support/setups/consumer-kit.ts'
import { deadAs, startTablesAndQueues, type TablesAndQueues } from '../../support/setups/tables-and-queues.ts'

let world: TablesAndQueues
beforeEach(async () => {
  world = await startTablesAndQueues()
})
afterEach(() => world.aws.stop())

const event4 = { source: 'test', key: 'k4' }
const dead4 = deadAs(unorderedRow('k4', { source: 'test' }), 'InvalidMessageContents')
const inGroup = (sequence: number) => ({ source: 'shop', group: 'g', sequence })
const idOf = (n: number, group?: string) => eventId(rowNames(group === undefined ? { n } : { group, n }))
const NOTHING = { done: 0, kept: 0, planned: 0, left: 0, hidden: 0 }

/**
 * Creates four dead letters: two "mailbox is full" errors, one "no stock" error, and an outbox row that its destination
 * rejected.
 */
async function dieOfThreeCauses() {
  await world.die({ n: 1 }, 'shop/mail', 'Error: mailbox 7 is full')
  await world.die({ n: 2 }, 'shop/mail', 'Error: mailbox 8 is full')
  await world.die({ n: 3 }, 'shop/stock', 'Error: no stock')
  await world.putRow(dead4)
}

describe('redrive', () => {
  it('moves only the dead letters that match the given handler and error', proves('operate-dead-letters'), async () => {
    await dieOfThreeCauses()
    const select = { handler: 'shop/mail', failure: 'is full' }
    const done: string[] = []
    const onOutcome = ({ id, outcome }: { id: string; outcome: string }) => done.push(`${id} ${outcome}`)
    const summary = await redrive(world.system, { select, by: 'ann', reason: 'quota raised', onOutcome })
    const warnings = [expect.stringContaining('In shop/mail, 2 events first failed')]
    expect(summary).toEqual({ ...NOTHING, done: 2, left: 2, warnings, counts: { 'shop/mail': { dead: 2 } } })
    expect(done.toSorted()).toEqual([`${idOf(1)} done`, `${idOf(2)} done`].toSorted())
    expect(world.depths()).toMatchObject({ queue: { visible: 2 }, deadLetters: { visible: 1, invisible: 0 } })
    const act = { action: 'redrive', by: 'ann', reason: 'quota raised', at: expect.any(Number) }
    expect(await world.entry({ n: 1 }, 'shop/mail')).toMatchObject({ status: 'dead', history: [act] })
    expect(await world.entry({ n: 3 }, 'shop/stock')).not.toHaveProperty('history')
    expect(await world.row(event4)).not.toHaveProperty('redrives')
  })

  it('requeues events that the relay could not send, in the order of their group', async () => {
    // Dead rows that are older than `keepRelayed` would be kept, because their order is unknown.
    const created = { N: String(world.aws.clock.now()) }
    await world.putRow({ ...deadAs(orderedRow('g', 2, { redrives: 1, accepted: ['one'] }), 'no'), created })
    await world.putRow({ ...deadAs(orderedRow('g', 1, { accepted: ['one'] }), 'no'), created })
    await world.putRow(deadAs(orderedRow('g', 3), 'refused'))
    const select = { handler: 'relay', failure: 'no' }
    const order: string[] = []
    const summary = await redrive(world.system, { select, by: 'ann', onOutcome: ({ id }) => order.push(id) })
    expect(summary).toEqual({ ...NOTHING, done: 2, left: 1, counts: { relay: { dead: 2 } } })
    expect(order).toEqual([eventId(inGroup(1)), eventId(inGroup(2))])
    const shard = expect.stringMatching(/^p#/)
    const history = [{ action: 'redrive', by: 'ann' }]
    expect(await world.row(inGroup(2))).toMatchObject({ shard, redrives: 2, accepted: new Set(['one']), history })
    expect(await world.row(inGroup(3))).toMatchObject({ shard: expect.stringMatching(/^d#/) })
  })

  it('finds both DLQ messages and failed outbox rows by id', async () => {
    await dieOfThreeCauses()
    const options = { select: { ids: [idOf(3), eventId(event4)] }, by: 'ann' }
    const before = world.depths()
    const outcomes: string[] = []
    const onOutcome = ({ outcome }: { outcome: string }) => outcomes.push(outcome)
    const planned = await redrive(world.system, { ...options, dryRun: true, onOutcome })
    const counts = { relay: { dead: 1 }, 'shop/stock': { dead: 1 } }
    const warnings = [expect.stringContaining('In shop/stock, 1 event first failed')]
    expect(planned).toEqual({ ...NOTHING, counts, warnings, planned: 2, left: 2 })
    expect(outcomes).toEqual(['planned', 'planned'])
    expect(world.depths()).toEqual(before)
    expect(await world.entry({ n: 3 }, 'shop/stock')).not.toHaveProperty('history')
    expect(await world.row(event4)).not.toHaveProperty('redrives')
    expect(await redrive(world.system, options)).toEqual({ ...NOTHING, counts, warnings, done: 2, left: 2 })
    expect(await world.row(event4)).toMatchObject({ redrives: 1 })
    expect(world.arrived()).toHaveLength(1)
  })

  it('resets each failed outbox row only once when two redrives run concurrently', async () => {
    const keys = Array.from({ length: 20 }, (_, n) => `k${n}`)
    for (const key of keys) await world.putRow(deadAs(unorderedRow(key), 'no'))
    const both = await Promise.all(['ann', 'bob'].map((by) => redrive(world.system, { select: { all: true }, by })))
    expect(both.reduce((sum, { done }) => sum + done, 0)).toBe(20)
    for (const key of keys) expect(await world.row({ source: 'shop', key })).toMatchObject({ redrives: 1 })
  })

  it('keeps only the last five operator actions in the audit history of a ledger row', async () => {
    await world.die({ n: 1 }, 'shop/mail', 'no')
    const { dynamo: client, ledgerTable: tableName, clock } = world.aws
    const act = (at: number) => ({ at, action: 'redrive', by: 'ann' }) as const
    const found =
      (await readLedgerEntry({ client, tableName, clock }, { id: idOf(1), name: 'shop/mail' })) ?? expect.fail()
    const record = (at: number, id = idOf(1)) =>
      recordOperatorAction({ ...found, id, row: found.row && { ...found.row, id } }, act(at))
    for (const at of [1, 2, 3, 4, 5, 6]) await record(at)
    await Promise.all([7, 8].map((at) => record(at)))
    const { history } = (await world.entry({ n: 1 }, 'shop/mail')) ?? {}
    expect(history.map(({ at }: { at: number }) => at).toSorted()).toEqual([4, 5, 6, 7, 8])
    await record(9, idOf(2))
    expect(await world.entry({ n: 2 }, 'shop/mail')).toBeUndefined()
  })

  it('rejects invalid options before changing anything', async () => {
    await dieOfThreeCauses()
    const selections = [{}, { ids: [] }, { handler: '' }, { all: false }].map((select) => ({ select, by: 'ann' }))
    const others = [{ by: '' }, { by: 'ann\n' }, { by: 'ann', reason: '' }, { by: 'ann', yes: true }]
    for (const options of [...selections, ...others.map((other) => ({ select: { all: true }, ...other }))])
      await expect(redrive(world.system, options as never)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    expect(world.depths()).toMatchObject({ queue: { visible: 0 }, deadLetters: { visible: 3 } })
  })
})

describe('discard', () => {
  it('sets a TTL on a failed outbox row and does not send its event', proves('operate-dead-letters'), async () => {
    await dieOfThreeCauses()
    const sqs = addFaults(world.system.sqs)
    const options = { select: { handler: 'relay' }, by: 'ann', reason: 'test order' }
    expect(await discard(world.system, options)).toEqual({ ...NOTHING, counts: { relay: { dead: 1 } }, done: 1 })
    expect(sqs.calls, 'messages were not selected').toEqual([])
    const row = await world.row(event4)
    const history = [{ action: 'discard', by: 'ann', reason: 'test order' }]
    expect(row).toMatchObject({ failure: 'InvalidMessageContents', expires: expect.any(Number), history })
    expect(row).not.toHaveProperty('shard')
    expect(row).not.toHaveProperty('due')
  })

  it("deletes the DLQ message and records the operator's reason in the ledger", async () => {
    await dieOfThreeCauses()
    const options = { select: { handler: 'shop/stock' }, by: 'ann' }
    await expect(discard(world.system, options)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    await discard(world.system, { ...options, reason: 'sold out' })
    expect(world.depths()).toMatchObject({ queue: { visible: 0 }, deadLetters: { visible: 2, invisible: 0 } })
    const history = [{ action: 'discard', by: 'ann', reason: 'sold out' }]
    expect(await world.entry({ n: 3 }, 'shop/stock')).toMatchObject({ failure: 'Error: no stock', history })
  })
})

describe('forget', () => {
  const stored = async () =>
    JSON.stringify([
      await world.row(event4),
      await world.entry({ n: 4 }, 'shop/mail'),
      world.aws.queue(world.system.consumers[0]?.deadLetterQueueUrl ?? '').receive(10, 0),
    ])

  it("removes one event's data from the outbox, the ledger and the DLQ", async () => {
    await world.putRow(relayedRow(unorderedRow('k4', { source: 'test', body: bodyOf({ n: 4, data: 'secret' }) })))
    await world.die({ n: 4, data: 'secret' }, 'shop/mail', 'secret address')
    await world.die({ n: 5 }, 'shop/mail', 'mailbox full')
    expect(await stored()).toContain('secret')
    const act = { by: 'ann', reason: 'request 17' }
    expect(await forget(world.system, event4, act)).toEqual({
      row: 'forgotten',
      entries: 1,
      messages: 1,
      notes: [WHAT_STAYS],
    })
    expect(await stored()).not.toContain('secret')
    const history = [{ action: 'forget', ...act }]
    const row = { forgotten: expect.any(Number), expires: 2_000_000_000, history }
    expect(await world.row(event4)).toMatchObject(row)
    expect(await world.entry({ n: 4 }, 'shop/mail')).toMatchObject({ status: 'done', closed: 'forgotten', history })
    expect(world.depths().deadLetters).toMatchObject({ visible: 1 })
    expect(await forget(world.system, event4, act)).toMatchObject({ row: 'forgotten', messages: 0 })
  })

  it('requires the `undelivered` option to erase a pending outbox row, but not a failed one', async () => {
    await world.putRow(deadAs(orderedRow('g', 1), 'secret'))
    await world.putRow(orderedRow('g', 2))
    const forgetEvent = (key: string, more = {}) =>
      forget(world.system, { source: 'shop', key }, { by: 'ann', ...more })
    expect(await forgetEvent('g 1')).toMatchObject({ row: 'forgotten' })
    expect(await world.row(inGroup(1))).not.toHaveProperty('shard')
    await expect(forgetEvent('g 2')).rejects.toMatchObject({ code: 'INVALID_USE' })
    expect(await world.row(inGroup(2))).toHaveProperty('body')
    expect(await forgetEvent('g 2', { undelivered: true })).toMatchObject({ row: 'forgotten' })
    const row = await world.row(inGroup(2))
    expect(row).not.toHaveProperty('body')
    // The erased row stays pending until the relay reaches it. Otherwise later events of its group could overtake
    // earlier events.
    expect(row).toHaveProperty('shard')
  })

  it('finds a grouped event by its idempotency key', async () => {
    const { dynamo: client, outboxTable: tableName } = world.aws
    const outbox = createOutbox({ client, tableName })
    const event = { source: 'shop', key: 'k', group: 'g', sequence: 1, type: 't', data: 'secret' }
    await outbox.transact({ events: [event] })
    const { source, key } = event
    const done = await forget(world.system, { source, key }, { by: 'ann', undelivered: true })
    expect(done).toMatchObject({ row: 'forgotten' })
    expect(await world.row(inGroup(1))).not.toHaveProperty('body')
    expect(await world.row({ source, key })).not.toHaveProperty('hash')
    await expect(outbox.transact({ events: [event] })).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
  })

  it('deletes the DLQ message of an event that another program wrote', async () => {
    const body = JSON.stringify({ specversion: '1.0', id: '7', source: '/old', type: 't', data: 'secret' })
    await world.putRow(relayedRow(row({ pk: 'mine', sk: '1' }, { body, extra: { v: undefined, id: { S: '7' } } })))
    const letter = { body, group: 'g', deduplicationId: 'd' }
    await sendLetter(world.aws.sqs, world.queue.deadLetterUrl ?? '', letter)
    const report = await forget(world.system, { id: '7' }, { by: 'ann', onEstimate: () => true })
    expect(report).toEqual({ row: 'forgotten', entries: 0, messages: 1, notes: [WHAT_STAYS] })
  })

  it('rereads the outbox row and retries if the row changes concurrently', async () => {
    await world.putRow(dead4)
    const faults = addFaults(world.system.dynamo)
    faults.next('UpdateItemCommand', { meanwhile: () => world.putRow(relayedRow(dead4)) })
    expect(await forget(world.system, event4, { by: 'ann' })).toMatchObject({ row: 'forgotten' })
    expect(await world.row(event4)).not.toHaveProperty('body')
    expect(faults.inputs('UpdateItemCommand').length).toBeGreaterThan(1)
  })

  it('finds an event by key after its outbox row has expired', async () => {
    await world.die({ n: 4 }, 'shop/mail', 'secret')
    await world.die({ group: 'g', n: 9 }, 'shop/mail', 'secret')
    const kept = { group: { S: 'g' }, sequence: { N: '9' }, id: { S: idOf(9, 'g') }, hash: { S: 'secret' } }
    await world.putRow(unorderedRow('k9', { source: 'test', extra: { ...kept, body: undefined, shard: undefined } }))
    const event9 = { source: 'test', key: 'k9' }
    for (const ref of [event4, event9]) {
      expect(await showEvent(world.system, ref)).toMatchObject({ handlers: [{ failure: 'secret' }], deadLetters: [{}] })
      expect(await forget(world.system, ref, { by: 'ann' })).toEqual({
        row: 'not-found',
        entries: 1,
        messages: 1,
        notes: [WHAT_STAYS],
      })
    }
    expect(await world.row(event9)).not.toHaveProperty('hash')
    expect(world.depths().deadLetters.visible).toBe(0)
  })

  it('returns "not-found" for an event that does not exist', async () => {
    expect(await forget(world.system, event4, { by: 'ann' })).toEqual({ row: 'not-found', entries: 0, messages: 0 })
  })
})
