import { onTestFinished } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { type ClaimerOptions, createClaimer } from '../../../src/worker/index.ts'
import { openWiredWorkers } from './wired-workers.ts'

type Options = Pick<ClaimerOptions, 'onDeadLetter'> & { readonly runner?: 'worker' | 'claimer' }

/**
 * Runs a worker or a claimer on the prices `p1`, `p2` and `p3` of the group `p`. Each price in `broken`, at first `p2`,
 * becomes a dead letter. `saved` has the prices that were handled, in order.
 */
export async function openHeldPrices({ runner = 'worker', ...options }: Options = {}) {
  const kit = openWiredWorkers()
  const saved: unknown[] = []
  const broken = new Set<unknown>(['p2'])
  const ids = new Map<string, string>()
  const add = async (...prices: readonly string[]): Promise<void> => {
    const { events } = await kit.write(...prices.map((data) => ({ group: data.replace(/\d+$/, ''), data })))
    for (const [n, price] of prices.entries()) ids.set(price, events[n]?.id ?? '')
  }

  const stop = new AbortController()
  onTestFinished(() => stop.abort())
  const loop = async (): Promise<void> => {
    const claimer = createClaimer({ ...kit.wired(), consumer: 'shop', handler: 'h', maxAttempts: 1, ...options })
    while (!stop.signal.aborted) {
      for (const { event, acknowledge, fail } of await claimer.claim())
        if (broken.has(event.data)) await fail('no')
        else if (await acknowledge()) saved.push(event.data)
      await kit.clock.sleep(2000)
    }
  }
  const save = ({ data }: { readonly data: unknown }): void => {
    if (broken.has(data)) throw permanentError('no')
    saved.push(data)
  }

  await add('p1', 'p2', 'p3')
  if (runner === 'claimer') void loop()
  else kit.start([kit.handler('h', save, options)], { signal: stop.signal })
  await kit.pass(30_000)

  const idOf = (price: string): string => ids.get(price) ?? ''
  return {
    ...kit,
    saved,
    broken,
    add,
    idOf,
    select: (price: string) => ({ by: 'ann', select: { ids: [idOf(price)] } }),
  }
}
