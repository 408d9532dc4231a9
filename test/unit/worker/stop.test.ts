import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createWorkerKit } from '../../support/worker-kit.ts'

it.each([{}, { group: 'ann' }])(
  'a stopped worker starts no further handler of an event, and the next worker runs only those (%j)',
  async (names) => {
    const kit = createWorkerKit()
    const started: string[] = []
    const handlers = ['a', 'b', 'c'].map((name) =>
      on('order.placed', name, () => {
        started.push(name)
        return kit.clock.sleep(20_000)
      }),
    )
    await kit.write(names)
    const first = kit.start(handlers)
    await kit.until(() => started.length > 0)
    const stoppedAt = kit.clock.now()
    await first.stop()
    expect(started).toEqual(['a'])
    expect(kit.clock.now() - stoppedAt).toBeLessThan(21_000)

    const next = kit.start(handlers)
    await kit.until(() => started.length > 1, 2000)
    await kit.until(() => kit.counts.get('handled') === 3)
    await next.stop()
    expect([started, kit.counts.get('failed')]).toEqual([['a', 'b', 'c'], undefined])
  },
)
