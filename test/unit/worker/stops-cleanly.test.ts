import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

it.each([
  ['an ungrouped', {}],
  ['a grouped', { group: 'ann' }],
])(
  "a stopping worker finishes the running handler and leaves %s event's other handlers to the next worker",
  async (_, names) => {
    const kit = openWiredWorkers()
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
    expect(started).toEqual(['a', 'b', 'c'])
    expect(kit.counts.get('failed')).toEqual(undefined)
  },
)

it("a worker does not start an event's second handler if it is stopped after the first", async () => {
  const kit = openWiredWorkers()
  const stop = new AbortController()
  const started: string[] = []
  const handlers = ['a', 'b'].map((name) =>
    on('order.placed', name, () => {
      started.push(name)
      return kit.clock.sleep(2000)
    }),
  )
  const { client, tableName } = kit.shared
  const send = (command: { input: object }) => {
    const readsRow = JSON.stringify(command.input).includes(tableName) && !('IndexName' in command.input)
    if (readsRow && kit.counts.get('handled') === 1) stop.abort()
    return client.send(command as never)
  }
  await kit.write({})
  const worker = kit.start(handlers, { client: { send, config: client.config }, signal: stop.signal } as object)
  await kit.until(() => stop.signal.aborted)
  await worker.stop()
  expect(started).toEqual(['a'])
})
