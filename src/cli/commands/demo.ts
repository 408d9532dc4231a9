import type { Command } from 'commander'
import { pluralize } from '../../base/words.ts'
import { createCommand, JSON_HELP } from '../command.ts'
import type { DemoFigures } from '../demo/run-demo.ts'
import { summarize } from '../demo/summary.ts'
import { type Io, usageError } from '../io.ts'
import { verbatim } from '../report.ts'

type Options = { readonly orders: string; readonly seed: string; readonly json?: boolean }

/**
 * Creates the `demo` command. It exits with 1 if an event was lost, duplicated or handled out of sequence, or if the
 * sample shop canceled the wrong order.
 */
export function demoCommand(io: Io): Command {
  const about = {
    name: 'demo',
    summary: 'run the sample shop under faults on this machine',
    examples: ['demo', 'demo --orders 2000 --seed 7'],
  }

  return createCommand<Options>(about, io, async (options) => {
    const orders = Number(options.orders)
    const seed = Number(options.seed)
    if (!Number.isSafeInteger(orders) || orders < 10 || orders > 20_000)
      throw usageError('--orders must be a whole number from 10 to 20000.')
    if (!Number.isSafeInteger(seed) || seed < 0) throw usageError('--seed must be a whole number from 0.')

    // Import the sample shop lazily, so that other commands start faster.
    const { runDemo } = await import('../demo/run-demo.ts')
    const figures = await runDemo({ orders, seed, signal: io.signal, say: (text) => io.err(`${text}\n`) })
    if (figures === undefined) return { ok: false }

    const passed = figures.orders === orders && isWhole(figures)
    const verdict = passed
      ? `All ${pluralize(figures.events, 'event')} took effect exactly once, in the order of each customer.`
      : `FAILED: the figures above are not as they should be. To repeat this run: --seed ${seed} --orders ${orders}`
    return { json: figures, text: [summarize(figures), verbatim(verdict)], ok: passed }
  })
    .option('--orders <number>', 'how many orders to place, 10–20000', '300')
    .option('--seed <number>', 'chooses the orders and the faults', '1')
    .option('--json', JSON_HELP)
}

function isWhole(figures: DemoFigures): boolean {
  const { orders, handled, events, delivered, lost, doubled, outOfOrder } = figures
  const { deadLettered, redriven, paid, unpaid, canceled } = figures

  const isDelivered = handled === orders && delivered === events && lost + doubled + outOfOrder === 0
  const isRepaired = deadLettered === 1 && redriven === 1
  // `verify` also counts the timer that cancels each unpaid order, while `events` does not. So expect one extra event
  // per unpaid order.
  const isVerified = figures.verified === events + unpaid
  return isDelivered && isVerified && isRepaired && canceled === unpaid && paid + canceled === orders
}
