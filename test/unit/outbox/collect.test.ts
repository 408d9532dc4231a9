import { describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { type Collector, runWithCollector } from '../../../src/outbox/collect.ts'
import { proves } from '../../support/project/cases.ts'

const event = (key: string) => ({ source: 's', type: 't', key, data: null })

describe('outbox.collect', () => {
  it("gathers the callback's writes, events and timer cancellations in call order", async () => {
    const gathered = await runWithCollector<number, string>(async (tx) => {
      tx.write(1, 2)
      tx.enqueue(event('a'))
      const inner = await tx.collect((joined) => {
        joined.write(3)
        joined.enqueue(event('b'))
        return 'inner'
      })
      tx.write(4)
      tx.cancel({ source: 's', key: 'c' })
      return `outer ${inner}`
    })
    const added = { writes: [1, 2, 3, 4], events: [event('a'), event('b')], cancels: [{ source: 's', key: 'c' }] }
    expect(gathered).toEqual({ ...added, result: 'outer inner' })
  })

  it('drops the writes and events of a nested collect that throws, but keeps the rest', async () => {
    const gathered = await runWithCollector<number, void>(async (tx) => {
      tx.write(1)
      await tx
        .collect((joined) => {
          joined.write(2)
          joined.enqueue(event('b'))
          throw new Error('inner')
        })
        .catch(() => undefined)
      tx.write(3)
    })
    expect(gathered).toMatchObject({ writes: [1, 3], events: [] })
  })

  it('throws if `tx` is used after the callback has returned', proves('no-silent-exit'), async () => {
    const kept: Collector<number>[] = []
    await runWithCollector<number, void>(async (tx) => {
      await tx.collect((joined) => void kept.push(joined, tx))
      expect(() => kept[0]?.write(1)).toThrow('Nothing can be added to this tx')
    })
    const message = 'Nothing can be added to this tx, because its collect has ended. Await all work inside collect.'
    const refused = expect.objectContaining({ code: 'INVALID_USE', message })
    for (const tx of kept) {
      expect(() => tx.write(1)).toThrow(refused)
      expect(() => tx.enqueue(event('a'))).toThrow(refused)
      await expect(tx.collect(() => undefined)).rejects.toThrow(refused)
    }
  })

  it('rejects if the callback returns while a nested collect is still running', proves('no-silent-exit'), async () => {
    const inner = Promise.withResolvers<void>()
    let joined: Promise<void> | undefined
    const outer = runWithCollector<number, void>((tx) => {
      joined = tx.collect(() => inner.promise)
    })
    await expect(outer).rejects.toMatchObject({
      code: 'INVALID_USE',
      message: 'Nothing was written, because an inner collect was still running when the outer one ended. Await it.',
    })
    inner.resolve()
    const error = await joined?.catch((reason: unknown) => reason)
    expect(isOutboxError(error, 'INVALID_USE')).toBe(true)
  })
})
