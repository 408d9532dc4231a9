import { setImmediate } from 'node:timers/promises'
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { Ledger } from '../../../src/ledger/ledger.ts'

setFlagsFromString('--expose-gc')
// Discarded bytecode would hide a leak of the same size.
setFlagsFromString('--no-flush-bytecode')
const collectGarbage: () => void = runInNewContext('gc')

/** Stops V8 from optimizing code, which changes the heap at times that depend on the machine's load. */
export function reduceHeapNoise(): void {
  for (const flag of ['maglev', 'turbofan', 'lazy-feedback-allocation']) setFlagsFromString(`--no-${flag}`)
}

/** How many keys of rate limits a ledger caches before it empties its cache. */
const CACHED_KEYS = 5000

/** Returns the bytes of live data, including buffers. Compiled code does not count. */
export async function liveBytes(ledger?: Ledger): Promise<number> {
  if (ledger !== undefined) fillCache(ledger)
  // Weak references and finalizers release their objects only in a later turn of the event loop.
  for (let n = 0; n < 2; n += 1) {
    await setImmediate()
    collectGarbage()
  }
  return getHeapSpaceStatistics()
    .filter(({ space_name }) => !/code|trusted/.test(space_name))
    .reduce((sum, { space_used_size }) => sum + space_used_size, process.memoryUsage().arrayBuffers)
}

/**
 * A bounded cache that is still filling looks like a leak. So each measurement fills it with the same keys: the first
 * pass makes it overflow, and the second restores the keys that this has evicted. An unbounded cache still grows.
 */
function fillCache({ limits }: Ledger): void {
  for (let n = 0; n < 2 * CACHED_KEYS; n += 1)
    limits?.fasterTaker?.({ name: 'filler', key: String(n % CACHED_KEYS), runs: 1, perSeconds: 1 })
}
