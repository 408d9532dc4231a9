/**
 * Runs condition expressions on a DynamoDB emulator that other tests run only on the in-memory fake. Each condition is
 * tested both passing and failing.
 */
import { DeleteItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { executeStatements } from '../../../src/aws/execute-statements.ts'
import { type HandleFunction, on, permanentError } from '../../../src/consumer/index.ts'
import { toDiscarded, toRedriven, toUnsent } from '../../../src/ledger/claim/transitions.ts'
import { createLimits } from '../../../src/ledger/rate-limits/dynamo-limits.ts'
import { transact } from '../../../src/ledger/store/dynamo-transactions.ts'
import { readLedgerEntry } from '../../../src/ledger/store/ledger-entries.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { type ExpectedRow, guardedStatement, guardedUpdate } from '../../../src/table/guard.ts'
import { testClock } from '../../support/clock.ts'
import { MINUTE } from '../../support/durations.ts'
import { through } from '../../support/faults/through.ts'
import { describeOnBoth } from '../../support/services/both-dynamos.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystem } from '../../support/setups/system.ts'

describeOnBoth('the write condition on an outbox row', 'outboxTable', (open) => {
  const KEY = { pk: 'K#shop/a', sk: '-' }
  const CHANGE = { set: { due: { N: '7' } } }
  const [region, other] = [{ S: 'eu-west-1' }, { S: 'other' }]
  /**
   * One part of a condition: the expected values, row attributes that satisfy the condition, and row attributes that
   * violate it.
   */
  type Part = readonly [Partial<ExpectedRow>, object, object]
  const STATES: readonly Part[] = [
    [{ shard: 'p#01' }, { shard: { S: 'p#01' } }, { shard: other }],
    [{ shard: 'p#01', hasData: true }, { shard: { S: 'p#01' } }, { forgotten: { N: '1' } }],
    [{}, {}, { shard: other }],
  ]
  const IDS: readonly Part[] = [
    [{ storedId: 'a' }, { id: { S: 'a' } }, { id: other }],
    [{ storedId: null }, {}, { id: other }],
    [{ storedId: null, region: region.S }, { region }, { region: other }],
    [{ region: region.S }, { id: { N: '7' }, region }, { region: other }],
    [{}, { id: { N: '7' } }, {}],
  ]
  const ROUNDS: readonly Part[] = [
    [{}, {}, {}],
    [{ redrives: 0 }, {}, { redrives: { N: '1' } }],
    [{ redrives: 0, redrivesStored: false }, {}, { redrives: { N: '1' } }],
    [{ redrives: 1 }, { redrives: { N: '1' } }, { redrives: { N: '2' } }],
  ]

  it.for([
    ['an UpdateItem request', 'an update'],
    ['a PartiQL statement', 'a statement'],
  ])('lets %s succeed only if the row is unchanged since it was read', async ([, form]) => {
    const { client, tableName, put } = await open()
    const codeOf = async (row: ExpectedRow): Promise<string | undefined> => {
      if (form === 'a statement')
        return (await executeStatements(client, [guardedStatement(tableName, row, CHANGE)]))[0]?.Error?.Code
      const sent = client.send(new UpdateItemCommand(guardedUpdate(tableName, row, CHANGE)))
      return sent.then(
        () => undefined,
        ({ name }) => name.replace('Exception', ''),
      )
    }
    // PartiQL statements only update rows that are in the GSI, and never store an error message, so only the first
    // state applies to them.
    const states = form === 'an update' ? STATES : STATES.slice(0, 1)
    for (const parts of states.flatMap((state) => IDS.flatMap((id) => ROUNDS.map((round) => [state, id, round])))) {
      const row: ExpectedRow = Object.assign({ ...KEY }, ...parts.map(([read]) => read))
      const item = Object.assign({ pk: { S: KEY.pk }, sk: { S: KEY.sk } }, ...parts.map(([, fits]) => fits))
      await put({ ...item, ...parts.map(([, , differs]) => differs).findLast((one) => Object.keys(one).length > 0) })
      expect(await codeOf(row), JSON.stringify(row)).toBe('ConditionalCheckFailed')
      await put(item)
      expect(await codeOf(row), JSON.stringify(row)).toBeUndefined()
    }
  })
})

describe('on a DynamoDB emulator', () => {
  const ACT = { action: 'discard', by: 'ann', at: 1 } as const
  let engine: TestDynamo
  beforeAll(async () => {
    engine = await startDynamo()
  })
  afterAll(() => engine.stop())

  async function open(handle: HandleFunction) {
    const world = await startSystem(engine.client, { c: { handlers: [on('order.placed', 'pay', handle)] } })
    onTestFinished(world.stop)
    const read = async (id: string) => (await readLedgerEntry(world.ledger, { id, name: 'c/pay' })) ?? expect.fail(id)
    return { ...world, read }
  }

  it('a dead letter without a ledger row can be redriven or discarded, but not both', async () => {
    const { write, run, read, ledger, clock } = await open(() => Promise.reject(permanentError('no')))
    const id = await write({ key: 'a' })
    await run()
    const Key = { pk: { S: id }, sk: { S: 'c/pay' } }
    await engine.client.send(new DeleteItemCommand({ TableName: ledger.tableName, Key }))
    const [found, now] = [await read(id), clock.now()]
    const [redrive, undo, discard] = [toRedriven(found, ACT, now), toUnsent(found, now), toDiscarded(found, ACT, now)]
    const written = []
    for (const changes of [undo, redrive, discard, undo, discard, redrive])
      written.push(await transact(ledger, changes))
    expect(written).toEqual([false, true, false, true, true, false])
  })

  it('a discard based on a stale read succeeds only if the paginated handler has not finished', async () => {
    let isBroken = true
    const { write, run, read, ledger, clock } = await open(async ({ key }, { cursor, commit }) => {
      if (cursor === undefined) await commit([], { next: 2 })
      else if (key === 'fails' || isBroken) throw new Error('down')
      else await commit([])
    })
    const ids = [await write({ key: 'fails' }), await write({ key: 'ends' })]
    await run(1000)
    const stale = await Promise.all(ids.map(read))
    isBroken = false
    await run(MINUTE / 2)
    expect((await read(ids[0] ?? '')).row?.token).not.toBe(stale[0]?.row?.token)
    const discards = stale.map((found) => transact(ledger, toDiscarded(found, ACT, clock.now())))
    expect(await Promise.all(discards)).toEqual([true, false])
  })

  it('two processes that race for an idle rate limit get start times one interval apart', async () => {
    const [clock, tableName] = [testClock(), engine.tableName('ledger')]
    await createTables({ client: engine.client, ledgerTable: tableName })
    const rate = { name: 'mail', key: '', runs: 1, perSeconds: 10 }
    const first = createLimits({ client: engine.client, tableName, clock })
    await Promise.all(Array.from({ length: 50 }, () => first.takeTurn(rate)))
    clock.advance(2 * MINUTE)
    const turns: number[] = []
    const client = through(engine.client, async ({ input }, send) => {
      if (String(input['ConditionExpression']).startsWith('#began')) turns.push(await first.takeTurn(rate))
      return send()
    })
    turns.push(await createLimits({ client, tableName, clock }).takeTurn(rate))
    expect(turns.map((turn) => Math.floor((turn - clock.now()) / 10_000))).toEqual([0, 1])
  })
})
