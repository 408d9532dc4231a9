import { describe, expect, it } from 'vitest'
import { createPool, forEachConcurrently } from '../../../src/base/pool.ts'

const ITEMS = [1, 2, 3, 4, 5, 6, 7]
const turn = () => new Promise((resolve) => setImmediate(resolve))

/** Creates a task that records the start order of its calls, and their peak concurrency. */
function observed() {
  const seen = { begun: [] as number[], most: 0 }
  let running = 0
  const run = async (n: number) => {
    seen.begun.push(n)
    seen.most = Math.max(seen.most, ++running)
    await turn()
    running -= 1
    return n * 2
  }
  return { seen, run }
}

describe('createPool', () => {
  it('runs tasks in FIFO order, up to the concurrency limit', async () => {
    const pool = createPool(3)
    const { seen, run } = observed()
    expect(await Promise.all(ITEMS.map((n) => pool.run(() => run(n))))).toEqual([2, 4, 6, 8, 10, 12, 14])
    expect(seen).toEqual({ begun: ITEMS, most: 3 })
  })

  it('starts a task only when a concurrency slot is free', async () => {
    const pool = createPool(1)
    const first = Promise.withResolvers<void>()
    await pool.start(() => first.promise)
    const { seen, run } = observed()
    const second = pool.start(() => run(2))
    await turn()
    expect(seen.begun).toEqual([])
    first.resolve()
    await second
    await pool.idle()
    expect(seen.begun).toEqual([2])
  })

  it('keeps running tasks after a task fails', async () => {
    const pool = createPool(1)
    await expect(pool.run(async () => Promise.reject(new Error('one')))).rejects.toThrow('one')
    await pool.start(async () => Promise.reject(new Error('two')))
    expect(await pool.run(async () => 3)).toBe(3)
    await expect(pool.idle()).rejects.toThrow('two')
  })
})

describe('forEachConcurrently', () => {
  it('starts the items in order, and never exceeds the concurrency limit', async () => {
    const { seen, run } = observed()
    await forEachConcurrently([], 3, run)
    await forEachConcurrently(ITEMS, 3, run)
    expect(seen).toEqual({ begun: ITEMS, most: 3 })
  })

  it('rejects with the first error', async () => {
    const failing = (n: number) => turn().then(() => Promise.reject(new Error(`broken ${n}`)))
    await expect(forEachConcurrently([1, 2], 2, failing)).rejects.toThrow('broken 1')
  })
})
