import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { PutItemCommand, type ScanInput } from '@aws-sdk/client-dynamodb'
import { systemClock } from '../../../src/base/clock.ts'
import { rowsNamed } from '../../../src/ledger/store/dynamo-reads.ts'
import { eventsSince } from '../../../src/ops/store/dynamo-outbox-rows.ts'
import { type ScanPlace, scanInOrder } from '../../../src/ops/store/dynamo-scan.ts'
import { encodeSent } from '../../../src/table/sent.ts'
import type { Item, Tables } from './statement-cases.ts'

/* What the scans of the commands expect of DynamoDB. Only a run with `--target aws` confirms it for DynamoDB itself. */

const FROM = Date.UTC(2027, 0, 9, 12, 0, 0, 500)
const body = { S: '{}' }
const created = (ms: number) => ({ created: { N: String(FROM + ms) } })
const sent = (ms: number, to = ['a1b2c3d']) => ({ sent: { S: encodeSent({ at: FROM + ms, to }) } })
const OLD = { ...created(-9000), ...sent(-1000) }

const IN_PERIOD: Readonly<Record<string, Item>> = {
  recent: { body, ...created(1000), ...sent(1000) },
  'sent in the first second': { body, ...created(-9000), ...sent(0) },
  'finished by a worker in the first second': { body, ...created(-9000), ...sent(0, []), worker: { S: 'v1' } },
  'a timer that has fired': { body, ...created(-86_400_000), ...sent(5000) },
  'from a clock that is ahead': { body, ...created(0), ...sent(-1000) },
  'redriven, and pending': { body, ...OLD, shard: { S: 'p#00' }, due: { N: '1' } },
  'without sent': { body, ...created(-9000) },
  'without created': { body, ...sent(-1000) },
  'with a text as created': { body, ...sent(-1000), created: { S: 'yesterday' } },
  forgotten: { forgotten: { N: '1' }, ...created(0), ...sent(0) },
  canceled: { canceled: { S: 'call' }, ...created(-9000) },
}
const OF_WORKER: Readonly<Record<string, Item>> = { 'old, of a worker': { body, ...OLD, worker: { S: 'v1' } } }
const LEFT_OUT: Readonly<Record<string, Item>> = {
  old: { body, ...OLD },
  'old, and compressed': { body: { B: Uint8Array.of(31, 139) }, ...OLD },
  'old, and forgotten': { forgotten: { N: '1' }, ...OLD },
  'reserves a key': { id: { S: 'id' }, ...created(1000) },
}

/** The filters pass the right rows, and a filtered scan in segments can continue from each of its checkpoints. */
export async function checkScans({ client, outboxTable, ledgerTable }: Tables): Promise<void> {
  const run: string = randomUUID()
  const put = async (TableName: string, rows: Readonly<Record<string, Item>>, pk = run): Promise<void> => {
    for (const [name, row] of Object.entries(rows))
      await client.send(new PutItemCommand({ TableName, Item: { pk: { S: pk }, sk: { S: name }, ...row } }))
  }
  /** With `isResumed`, each page is read by a new scan. Returns the rows of this run, as `pk sk`. */
  const scan = async (tableName: string, filter: Partial<ScanInput> | undefined, isResumed = false) => {
    const input = { ...filter, ConsistentRead: true, Limit: 5 }
    const names: string[] = []
    for (let place: ScanPlace = { total: 8, turn: 0 }; place.turn < place.total;)
      for await (const { items, next } of scanInOrder({ client, tableName, clock: systemClock }, { input, place })) {
        for (const { pk, sk } of items) if (pk?.S?.startsWith(run)) names.push(`${pk.S} ${sk?.S}`)
        place = next
        if (isResumed) break
      }
    return names
  }
  const namesIn = (rows: object, pk = run): string[] => Object.keys(rows).map((name) => `${pk} ${name}`)

  const partitions = [1, 2, 3].map((n) => `${run}-${n}`)
  for (const pk of partitions) await put(outboxTable, { ...IN_PERIOD, ...OF_WORKER, ...LEFT_OUT }, pk)
  const clock = { ...systemClock, now: () => FROM }
  for (const withWorkers of [false, true]) {
    const found = await scan(outboxTable, eventsSince({ clock }, FROM, { withWorkers }), withWorkers)
    const order = [...new Set(found.map((name) => name.split(' ')[0]))]
    assert.deepEqual(order.toSorted(), partitions, 'The segments did not cover the table')
    const expected = order.flatMap((pk) => namesIn({ ...IN_PERIOD, ...(withWorkers && OF_WORKER) }, pk).sort())
    assert.deepEqual(
      found,
      expected,
      "The period's filter passed other rows, or a partition was not together and in order",
    )
  }

  const event = (names: Item): Item => ({ event: { M: names } })
  const ofGroup = { 'in the group': event({ group: { S: run }, key: { S: 'other' } }) }
  const ofKey = { 'with the key': event({ key: { S: run } }) }
  await put(ledgerTable, {
    ...ofGroup,
    ...ofKey,
    'without names': {},
    'in another group': event({ group: { S: 'x' } }),
  })
  assert.deepEqual(
    await scan(ledgerTable, rowsNamed({ group: run })),
    namesIn(ofGroup),
    'The filter for a group failed',
  )
  assert.deepEqual(await scan(ledgerTable, rowsNamed({ key: run })), namesIn(ofKey), 'The filter for a key failed')
}
