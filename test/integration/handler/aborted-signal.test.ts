import { once } from 'node:events'
import { describe, expect, it } from 'vitest'
import { type HandlerContext, on, processOnce } from '../../../src/consumer/index.ts'
import { createConsumerKit, FUNCTION_MS } from '../../support/setups/consumer-kit.ts'
import { LEASE_MS, openWiredWorkers } from '../../support/setups/wired-workers.ts'

/* These handlers have no `timeoutSeconds`. Their signal aborts while `wait` is pending. */

type Handle = (ctx: HandlerContext, wait: () => Promise<unknown>) => Promise<unknown>
type End = { readonly isHandled: boolean; readonly runs: number }

/** Runs `handle` until the signal has aborted. If the event is not handled then, its next run succeeds at once. */
const WAYS: Record<string, (handle: Handle) => Promise<End>> = {
  "at a function's deadline": async (handle) => {
    let runs = 0
    const wait = (): Promise<void> => kit.clock.sleep(FUNCTION_MS - 600)
    const kit = createConsumerKit({
      handlers: [on('order.placed', 'h', (_, ctx) => ++runs === 1 && handle(ctx, wait))],
    })
    await kit.send({ n: 1 })
    await Promise.all([kit.invoke(), kit.pass(FUNCTION_MS)])
    await kit.drain()
    return { isHandled: kit.row({ n: 1 }, 'h')?.status === 'done', runs }
  },
  "at the end of a worker's lease": async (handle) => {
    let runs = 0
    const kit = openWiredWorkers()
    const wait = (): Promise<void> => kit.clock.sleep(LEASE_MS - 600)
    await kit.write({ data: 'a' })
    const worker = kit.start([on('order.placed', 'h', (_, ctx) => ++runs === 1 && handle(ctx, wait))])
    await kit.drain()
    await worker.stop()
    return { isHandled: !kit.isDead('a'), runs }
  },
  'in `processOnce`': async (handle) => {
    let runs = 0
    const { ledger, clock, shared, answered, pass } = openWiredWorkers()
    const abort = new AbortController()
    const wait = async (): Promise<void> => abort.abort()
    const options = { consumer: 'c', handler: 'h', eventId: 'e', clock, logger: shared.logger }
    await answered(processOnce(ledger, { ...options, signal: abort.signal }, (ctx) => ++runs && handle(ctx, wait)))
    await pass(10_000)
    const { status } = await answered(processOnce(ledger, options, () => ++runs))
    return { isHandled: status === 'handled' || status === 'duplicate', runs }
  },
}

const call = async (signal: AbortSignal): Promise<never> => {
  await once(signal, 'abort')
  throw signal.reason
}

describe.each(Object.entries(WAYS))('if `ctx.signal` aborts %s,', (_, play) => {
  it.each<[string, Handle]>([
    ['returns on the signal', (ctx, wait) => wait().then(() => void ctx.signal.aborted)],
    ['settles its aborted calls', ({ signal }, wait) => Promise.allSettled([call(signal), wait()]).then(() => {})],
    ['returns its settled calls', ({ signal }, wait) => Promise.allSettled([call(signal), wait()])],
    ['commits afterwards', (ctx, wait) => Promise.allSettled([call(ctx.signal), wait()]).then(() => ctx.commit([]))],
    ['has copied its context', (ctx, wait) => wait().then(() => void { ...ctx })],
  ])('a handler that %s runs again', async (_, handle) => {
    expect(await play(handle)).toEqual({ isHandled: true, runs: 2 })
  })

  it.each<[string, Handle]>([
    ['never reads it', (_, wait) => wait()],
    ['commits without reading it', (ctx, wait) => wait().then(() => ctx.commit([]))],
    ['has committed before', (ctx, wait) => ctx.commit([]).then(() => Promise.allSettled([call(ctx.signal), wait()]))],
  ])('a handler that %s is done', async (_, handle) => {
    expect(await play(handle)).toEqual({ isHandled: true, runs: 1 })
  })
})
