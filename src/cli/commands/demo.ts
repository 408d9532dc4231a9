import type { Command } from 'commander'
import type { on } from '../../consumer/handler.ts'
import type { redrive } from '../../ops/dead-letters/redrive.ts'
import type { createOutbox } from '../../outbox/create-outbox.ts'
import type { LocalAws, startLocalAws } from '../../testing/local-aws.ts'
import type { LocalQueueInfo } from '../../testing/sqs/local-queue.ts'
import type { waitFor } from '../../testing/wait.ts'
import { createCommand, JSON_HELP } from '../command.ts'
import { EXIT, type Io, printJson, usageError } from '../io.ts'
import { count, createTable } from '../render.ts'

type Options = { readonly orders: string; readonly json?: boolean }

/** `load`: imports the package and its engines. */
export function demoCommand(io: Io, load: () => Promise<DemoKit> = loadInstalled): Command {
  const about = {
    name: 'demo',
    summary: 'run an outbox under faults on this machine',
    examples: ['demo', 'demo --orders 2000'],
  }
  return createCommand<Options>(about, io, async ({ orders, json }) => {
    const amount = Number(orders)
    if (!Number.isSafeInteger(amount) || amount < 20 || amount > 20_000)
      throw usageError('--orders must be a whole number from 20 to 20000.')
    const figures = await runDemo(await load(), { orders: amount, say: (text) => io.err(`${text}\n`) })
    if (json) printJson(io, figures)
    else io.out(renderDemo(figures))
    return isWhole(figures) ? EXIT.ok : EXIT.incomplete
  })
    .option('--orders <number>', 'how many orders to place, 20–20000', '300')
    .option('--json', JSON_HELP)
}

function isWhole(figures: DemoFigures): boolean {
  const { orders, handled, lost, doubled, outOfOrder, deadLettered, redriven, unpaid, canceled } = figures
  const isRepaired = deadLettered === 1 && redriven === 1
  return handled === orders && lost + doubled + outOfOrder === 0 && isRepaired && canceled === unpaid
}

function renderDemo(figures: DemoFigures): string {
  const {
    orders,
    dropped,
    outageSeconds,
    handled,
    lost,
    doubled,
    outOfOrder,
    deadLettered,
    redriven,
    unpaid,
    canceled,
  } = figures
  const table = createTable([])
  table.push(
    ['orders placed, each with an event', orders],
    ['stream records lost', dropped],
    ['seconds that SQS was down', outageSeconds],
    ['events handled', handled],
    ['events lost', lost],
    ['events handled twice', doubled],
    ['events out of order', outOfOrder],
    ['dead letters', deadLettered],
    ['dead letters redriven and handled', redriven],
    ['orders without a payment', unpaid],
    ['orders canceled after 15 minutes', canceled],
  )
  const verdict = isWhole(figures)
    ? `All ${count(orders, 'event')} were handled exactly once, in the order of each customer.`
    : 'FAILED: some events were lost, handled twice or out of order.'
  return `${table.toString()}\n${verdict}\n`
}

const NAME = 'dynamodb-outbox'

/** Imports the package that is installed in this project. The AWS clients and engines are not part of the command. */
async function loadInstalled(): Promise<DemoKit> {
  try {
    const entries = await Promise.all(['', '/consumer', '/ops', '/testing'].map((entry) => load(`${NAME}${entry}`)))
    return Object.assign({}, ...entries) as DemoKit
  } catch (error) {
    const { code } = (error ?? {}) as { readonly code?: unknown }
    throw code === 'ERR_MODULE_NOT_FOUND' || code === 'MODULE_NOT_FOUND' ? usageError(NEEDED) : error
  }
}

const NEEDED =
  'The demo needs packages that are not installed here. Run npm install dynamodb-outbox @aws-sdk/client-dynamodb ' +
  '@aws-sdk/client-sqs dynoxide, then try again.'

/** The name is a variable, so that bundlers do not follow this import. */
function load(name: string): Promise<Record<string, unknown>> {
  return import(name)
}

/** The functions of the installed package that the demo uses. */
export type DemoKit = {
  readonly startLocalAws: typeof startLocalAws
  readonly waitFor: typeof waitFor
  readonly createOutbox: typeof createOutbox
  readonly on: typeof on
  readonly redrive: typeof redrive
}

type DemoFigures = {
  readonly orders: number
  /** Stream records that never reached the relay. */
  readonly dropped: number
  readonly outageSeconds: number
  readonly handled: number
  readonly lost: number
  readonly doubled: number
  readonly outOfOrder: number
  readonly deadLettered: number
  readonly redriven: number
  readonly unpaid: number
  /** Orders whose event with `deliverAt` was delivered. */
  readonly canceled: number
}

type DemoOptions = {
  readonly orders: number
  /** Gets a line before each step. */
  readonly say: (text: string) => void
}

const SPEED = 25
const CUSTOMERS = 20
const WRITERS = 8
/** One order in ten is never paid. */
const UNPAID = 10
const PAYMENT_MS = 15 * 60_000
/** One stream record in ten is lost. */
const DROPPED = 10
const OUTAGE_MS = 30_000
const PATIENCE_MS = 120_000
const SILENT = { info: () => {}, warn: () => {}, error: () => {} }

/** Throws `ENGINE_MISSING` if no DynamoDB engine runs on this machine. */
async function runDemo(kit: DemoKit, { orders, say }: DemoOptions): Promise<DemoFigures> {
  await using aws = await kit.startLocalAws({ speed: SPEED, onFunctionError: () => {} })
  const queue = await aws.createQueue('orders', { deadLetter: true })
  const shop = await openShop(kit, aws, { queue, poison: Math.floor(orders / 3) })
  say(`Placing ${orders} orders for ${CUSTOMERS} customers. One stream record in ${DROPPED} is lost.`)
  const half = Math.floor(orders / 2)
  await shop.place(0, half)
  say(`SQS is down for ${OUTAGE_MS / 1000} seconds.`)
  aws.setSqsOutage(true)
  await Promise.all([shop.place(half, orders), aws.clock.sleep(OUTAGE_MS)])
  aws.setSqsOutage(false)
  say('SQS is back. The sweeper sends the events that the stream has lost. One event always fails.')
  const deadLetters = aws.queue(queue.deadLetterUrl ?? '')
  await kit.waitFor(() => deadLetters.depth().visible > 0, { timeoutMs: PATIENCE_MS, describe: () => 'a dead letter' })
  await aws.idle({ timeoutMs: PATIENCE_MS })
  const deadLettered = deadLetters.depth().visible
  say('Its handler is fixed. Redriving the dead letter.')
  shop.fix()
  const { done: redriven } = await kit.redrive(systemOf(aws, queue), { select: { all: true }, by: 'demo' })
  await aws.idle({ timeoutMs: PATIENCE_MS })
  say('15 minutes pass. Orders without a payment are canceled.')
  while (await aws.skipToNextEvent({ timeoutMs: PATIENCE_MS }));
  const { different, ...counts } = shop.count()
  const lost = orders - different
  return { orders, outageSeconds: OUTAGE_MS / 1000, ...counts, lost, deadLettered, redriven }
}

type ShopOptions = { readonly queue: LocalQueueInfo; readonly poison: number }

/** Starts relay, sweeper and consumer. The order with the number `poison` fails until `fix` is called. */
async function openShop(kit: DemoKit, aws: LocalAws, { queue, poison }: ShopOptions) {
  let seen = 0
  let dropped = 0
  let fixed = false
  const handled: { readonly order: number; readonly customer: string; readonly sequence: number }[] = []
  const isKept = (): boolean => {
    seen += 1
    if (seen % DROPPED > 0) return true
    dropped += 1
    return false
  }
  await aws.startRelay({ queue, logger: SILENT, mapping: { faults: (records) => records.filter(isKept) } })
  aws.startSweeper({ queue, logger: SILENT })
  const handle = kit.on(
    'order.placed',
    'count',
    ({ data, group = '', sequence = 0 }) => {
      const { order } = data as { readonly order: number }
      if (order === poison && !fixed) throw new Error('poison')
      handled.push({ order, customer: group, sequence })
    },
    { maxAttempts: 3 },
  )
  let unpaid = 0
  let canceled = 0
  const cancel = kit.on('order.unpaid', 'cancel', () => {
    canceled += 1
  })
  aws.startConsumer({ queue, name: 'demo', logger: SILENT, handlers: [handle, cancel] })
  const outbox = kit.createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock: aws.clock })
  const placeOne = async (order: number): Promise<void> => {
    const group = `customer-${order % CUSTOMERS}`
    const timeout = { source: 'demo', key: `unpaid-${order}` }
    const deliverAt = new Date(aws.clock.now() + PAYMENT_MS)
    await outbox.transact({
      events: [
        { source: 'demo', type: 'order.placed', group, sequence: 'auto', data: { order } },
        { ...timeout, type: 'order.unpaid', data: { order }, deliverAt },
      ],
    })
    if (order % UNPAID === 0) unpaid += 1
    else await outbox.transact({ cancels: [timeout] })
  }
  return {
    place: async (from: number, to: number): Promise<void> => {
      // Orders that are placed at the same time belong to different customers.
      for (let at = from; at < to; at += WRITERS)
        await Promise.all(Array.from({ length: Math.min(WRITERS, to - at) }, (_, n) => placeOne(at + n)))
    },
    fix: (): void => {
      fixed = true
    },
    count: () => {
      const different = new Set(handled.map(({ order }) => order)).size
      const last = new Map<string, number>()
      let outOfOrder = 0
      for (const { order, customer, sequence } of handled) {
        // A redriven event comes after later events of its group.
        if (order === poison) continue
        if (sequence <= (last.get(customer) ?? 0)) outOfOrder += 1
        last.set(customer, sequence)
      }
      return {
        dropped,
        unpaid,
        canceled,
        handled: handled.length,
        doubled: handled.length - different,
        outOfOrder,
        different,
      }
    },
  }
}

function systemOf({ dynamo, sqs, outboxTable, ledgerTable, clock }: LocalAws, queue: LocalQueueInfo) {
  const consumer = { name: 'demo', ledgerTable, queueUrl: queue.url, deadLetterQueueUrl: queue.deadLetterUrl ?? '' }
  return { dynamo, sqs, outboxTable, consumers: [consumer], clock }
}
