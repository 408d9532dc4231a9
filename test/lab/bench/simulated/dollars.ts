import { VARIABLES } from '../../../../src/deployment/settings.ts'
import { pause } from '../../../../src/ops/index.ts'
import { itemSize } from '../../../../src/transaction/check-transaction.ts'
import { ITEM_OVERHEAD, MONTH_DAYS, PEER_ROW_DAYS, PRICES } from '../bill.ts'
import { type Setup, type System, simulate } from './system.ts'
import { consumerQueues } from './wiring.ts'

/** Assumed and billed on top of the round trips, in ms. */
const CPU_MS = { invocation: 10, request: 1 }
/** Lambda's own three lines, and the line with the metrics of relay and sweeper. */
const LOG_BYTES = { platform: 350, metrics: 320 }
/** Five pollers ask an empty queue every 20 s. For a standard queue, Lambda may use as few as two. */
const POLLS_A_MINUTE = 5 * 3
const MONTH_MINUTES = MONTH_DAYS * 24 * 60

const sum = (values: readonly number[]): number => values.reduce((all, value) => all + value, 0)

/** Dollars for all that has happened. Rows are paid for until they expire, those of the peer for 7 days. */
function billOf({ usage, sqsRequests, invocations, wiring, side, tables, clock }: System): number {
  const functions = invocations.map(({ role, ms, requests }) => {
    const gbSeconds =
      ((ms + CPU_MS.invocation + requests * CPU_MS.request) / 1000) * (wiring.functions[role].memoryMb / 1024)
    const logBytes = LOG_BYTES.platform + (role !== 'consumer' && side.metrics.size > 0 ? LOG_BYTES.metrics : 0)
    const call = PRICES.invocations + (role === 'sweeper' ? PRICES.scheduled : 0)
    return call / 1e6 + gbSeconds * PRICES.gbSecond + (logBytes / 1e9) * PRICES.logsGb
  })
  const byteDays = [side.table, tables.ledgerTable]
    .flatMap((name) => tables.table(name).items())
    .map(
      (item) =>
        (itemSize(item) + ITEM_OVERHEAD) *
        (item.expires ? (Number(item.expires.N) - clock.now() / 1000) / 86_400 : PEER_ROW_DAYS),
    )
  const storage = (sum(byteDays) / MONTH_DAYS / 1e9) * (PRICES.storedGbMonth + PRICES.recoveryGbMonth)
  const dynamo = usage.writeUnits * PRICES.writeUnits + usage.readUnits * PRICES.readUnits
  const sqs = sqsRequests.fifo * PRICES.sqsRequests + sqsRequests.standard * PRICES.standardSqsRequests
  return sum(functions) + storage + (dynamo + sqs) / 1e6
}

/** Dollars for a million events with a key that arrive at random times, without what an idle month costs. */
export function perMillion(setup: Setup, rate: number, grouped = false): Promise<number> {
  const count = Math.max(300, rate)
  return simulate({ ...setup, shards: Math.max(4, rate / 250) }, async (system) => {
    const groupOf = (n: number) => (grouped ? { group: `customer-${n % Math.max(20, rate / 4)}` } : {})
    system.start('relay', 'consumer')
    await system.arrive(rate, count, (n) => system.writer()({ key: `order-${n}`, ...groupOf(n) }))
    await system.allHandled()
    return (1e6 * billOf(system)) / count
  })
}

/** Dollars for 100,000 events without a group whose handler is paused for three hours, from a sample of 200. */
export function perPause(setup: Setup): Promise<number> {
  const count = 200
  return simulate({ ...setup, mayKeep: true }, async (system) => {
    const { clock, tables, sent } = system
    const queueUrl = system.queue(consumerQueues(setup.wiring)[0]).url
    const deadLetterQueueUrl = system.queue(setup.wiring.functions.consumer.variables[VARIABLES.deadLetterQueueUrl]).url
    const consumers = [{ name: 'shop', ledgerTable: tables.ledgerTable, queueUrl, deadLetterQueueUrl }]
    const operated = { ...system.clients(), outboxTable: tables.outboxTable, consumers, clock }
    await pause(operated, { name: 'shop/note', by: 'bench' })
    system.start('relay')
    const write = system.writer()
    for (let n = 0; n < count; n += 25) await write(...Array(25).fill({}))
    await system.until(() => sent.length === count)
    await clock.sleep(1000)
    const before = billOf(system)
    system.start('consumer')
    await clock.sleep(3 * 3_600_000)
    if (system.events.some(({ started }) => started > 0)) throw new Error('a paused handler ran')
    return (100_000 * (billOf(system) - before)) / count
  })
}

/** Dollars for a month with one consumer, and no events except timers that are set five minutes ahead. */
export function perMonth(setup: Setup, timersPerMinute: number, minutes = 120) {
  return simulate(setup, async (system) => {
    const { clock, scheduler, wiring, side } = system
    const write = system.writer()
    system.start('relay', 'sweeper', 'consumer')
    for (let n = 0; n < minutes * timersPerMinute; n++)
      scheduler.in(clock.random() * (minutes - 6) * 60_000, () => write({ deliverAt: new Date(clock.now() + 300_000) }))
    await clock.sleep(minutes * 60_000 - 2000)
    await system.allHandled()
    const pollPrices = side.mappings.flatMap(({ queue }) => {
      if (queue === undefined) return []
      return system.queue(queue).fifo ? PRICES.sqsRequests : PRICES.standardSqsRequests
    })
    const parts = {
      dashboard: wiring.dashboards * PRICES.dashboardMonth,
      metrics: (side.metrics.size + 3 * Number(wiring.hasVerifier)) * PRICES.metricMonth,
      alarms: wiring.alarms * PRICES.alarmMonth,
      polls: (sum(pollPrices) * POLLS_A_MINUTE * MONTH_MINUTES) / 1e6,
      work: (billOf(system) * MONTH_MINUTES) / minutes,
    }
    return { parts, total: sum(Object.values(parts)) }
  })
}
