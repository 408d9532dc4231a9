import type { ScanInput } from '@aws-sdk/client-dynamodb'
import { formatSequence } from '../../../../src/event/event.ts'
import type { OutboxSystem } from '../../../../src/ops/index.ts'
import { encodeSent, readSent } from '../../../../src/table/sent.ts'
import type { DynamoItem } from '../../../../src/testing/dynamodb/dynamo-values.ts'
import { itemSize } from '../../../../src/transaction/check-transaction.ts'
import { DAY } from '../../../support/durations.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import { type Answer, runTimed, type Timed } from './machine.ts'
import { openSampleTable } from './sample-table.ts'

const HANDLERS = ['pay', 'ship', 'mail']
export const KEPT_MS = 21 * DAY
const LEDGER_KEPT_MS = 30 * DAY
export const ROW_BYTES = 675
export const GROUP_SIZE = 4

type SampleEvent = { readonly sentAt: number; readonly row: DynamoItem; readonly results: readonly DynamoItem[] }

/** The events a second for which the times are extrapolated. */
export const RATES = [50, 500]

export function expectCount(what: string, count: number | undefined, expected: number): void {
  if (count !== expected) throw new Error(`${what} has counted ${count} events instead of ${expected}`)
}

export const groupName = (n: number): string => `customer-${String(n).padStart(8, '0')}`

/**
 * An outbox with one consumer, whose traffic has filled the outbox table to so many `megabytes`. `advance` lets time
 * pass, and `fill` then stores the events of the last hours or days, as copies of what the real code has written.
 */
export async function openSampleShop(megabytes: number, handlers = HANDLERS.length) {
  const shop = openWiredShop({ names: HANDLERS.slice(0, handlers) })
  const { fake, outboxRows, ledgerTable } = shop
  shop.fix()

  const handleOne = async (note: string): Promise<SampleEvent> => {
    const id = await shop.write({ group: groupName(0), data: { note } })
    await shop.run()
    const row = outboxRows.items().find((item) => item['id']?.S === id) ?? {}
    outboxRows.delete(row['pk']?.S ?? '', row['sk']?.S)
    return { sentAt: shop.clock.now(), row, results: shop.rows.items().filter(({ pk }) => pk?.S === id) }
  }
  const original = await handleOne('x'.repeat(ROW_BYTES - itemSize((await handleOne('')).row)))
  shop.skip(LEDGER_KEPT_MS)

  const copyOf = (n: number, sentAt: number): SampleEvent => {
    const id = `ffffffff-0000-4000-8000-${String(n).padStart(12, '0')}`
    const [group, place] = [groupName(Math.floor(n / GROUP_SIZE) + 1), n % GROUP_SIZE]
    const sequence = formatSequence(place + 1)
    const later = (item: DynamoItem, name: string, unitMs = 1) => ({
      [name]: { N: String(Number(item[name]?.N) + Math.floor((sentAt - original.sentAt) / unitMs)) },
    })
    const time = new Date(sentAt).toISOString()
    const body = JSON.stringify({
      ...JSON.parse(original.row['body']?.S ?? ''),
      id,
      partitionkey: group,
      sequence,
      time,
    })
    const row = {
      ...original.row,
      ...later(original.row, 'created'),
      ...later(original.row, 'expires', 1000),
      pk: { S: `G#shop/${group}` },
      sk: { S: sequence },
      id: { S: id },
      prev: { N: String(place) },
      body: { S: body },
      sent: { S: encodeSent({ at: sentAt, to: readSent(original.row)?.to ?? [] }) },
    }
    const results = original.results.map((result) => ({
      ...result,
      ...later(result, 'changed'),
      ...later(result, 'expires', 1000),
      pk: { S: id },
      event: { M: { ...result['event']?.M, group: { S: group }, sequence: { N: String(place + 1) } } },
    }))
    return { sentAt, row, results }
  }

  const rows = Math.floor((megabytes * 1024 ** 2) / ROW_BYTES / GROUP_SIZE) * GROUP_SIZE
  const tables = new Map<string | undefined, ReturnType<typeof openSampleTable>>()
  const dynamodb: Answer = async (action, input) => {
    const { TableName, Segment } = input as ScanInput
    const table = tables.get(TableName)
    if (table !== undefined && Segment !== undefined) return table.scan(input as ScanInput)
    const output = await fake.execute(action, input).catch(({ name, ...rest }) => ({ ...rest, code: name }))
    return action === 'DescribeTable' ? { Table: { ...Object(output).Table, ...table?.description } } : output
  }
  const sqs: Answer = (name, input) => shop.direct.sqs.send({ constructor: { name }, input } as never)

  return {
    queue: shop.queue,
    /** The events a second that would fill the table. */
    rate: rows / (KEPT_MS / 1000),
    now: shop.clock.now,
    advance: shop.skip,
    /** Returns the events, newest first. `lose` removes an event's results from the ledger. */
    fill: async (recentMs: number): Promise<readonly { readonly sentAt: number; readonly lose: () => void }[]> => {
      await handleOne('')
      const count = Math.floor((rows * recentMs) / KEPT_MS / GROUP_SIZE) * GROUP_SIZE
      const sentAt = (n: number): number =>
        shop.clock.now() - (Math.floor(n / GROUP_SIZE + 1) * GROUP_SIZE * KEPT_MS) / rows
      const events = Array.from({ length: count }, (_, n) => copyOf(n, Math.floor(sentAt(n))))
      for (const { row, results } of events) {
        outboxRows.put(row)
        for (const result of results) shop.rows.put(result)
      }

      // A scan meets old and new groups in no order.
      const groups = [...Map.groupBy(events, ({ row }) => row['pk']?.S).values()]
        .map((group, n) => ({ place: (n * 0.618_034) % 1, group: group.map(({ row }) => row) }))
        .sort((one, other) => one.place - other.place)
      const older = copyOf(count, Math.floor(sentAt(count)))
      tables.set(
        fake.outboxTable,
        openSampleTable({ rows, groups: groups.map(({ group }) => group), other: older.row }),
      )
      const ledger = {
        rows: Math.floor((rows * handlers * LEDGER_KEPT_MS) / KEPT_MS),
        groups: [events.slice(0, GROUP_SIZE).flatMap(({ results }) => results)],
        other: older.results[0] ?? {},
      }
      tables.set(ledgerTable, openSampleTable(ledger))

      return events.map(({ sentAt, results }) => ({
        sentAt,
        lose: () => {
          for (const { pk, sk } of results) shop.rows.delete(pk?.S ?? '', sk?.S)
        },
      }))
    },
    /** Runs a command with this share of a core. */
    time: <Result>(core: number, command: (system: OutboxSystem) => Promise<Result>): Promise<Timed<Result>> =>
      runTimed({ start: shop.clock.now(), core, services: { dynamodb, sqs } }, (clients) =>
        command({ ...shop.direct, ...clients }),
      ),
  }
}
