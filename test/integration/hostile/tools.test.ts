import { describe, expect, it, vi } from 'vitest'
import { consoleLogger, type Logger, type Telemetry } from '../../../src/base/telemetry.ts'
import { type ConsumerOptions, createConsumer } from '../../../src/consumer/consumer.ts'
import type { ConsumerQueue } from '../../../src/consumer/queue.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'
import { fail, SECRET, THROWN, textOf } from './hostile-things.ts'

const EVENTS = [
  { group: 'p', n: 9, type: 'poison' },
  { group: 'a', n: 1 },
  { group: 'a', n: 2 },
  { group: 'b', n: 3 },
]

const throwing: Logger & Telemetry = { info: fail, warn: fail, error: fail, count: fail }
const rejecting = Object.fromEntries(
  Object.keys(throwing).map((name) => [name, () => Promise.reject(new Error(SECRET))]),
) as unknown as Logger & Telemetry

/**
 * Creates a consumer whose `order.placed` handler fails each event's first attempt, and whose `poison` handler always
 * fails.
 */
function start(consumer: Partial<ConsumerOptions> = {}) {
  const handled: number[] = []
  const rerun = on('order.placed', 'rerun', ({ sequence = 0 }, { logger, attempt }) => {
    logger.warn('about to fail', { attempt })
    if (attempt === 1) throw new Error('the first time')
    handled.push(sequence)
  })
  const kit = createConsumerKit({ handlers: [rerun, on('poison', 'die', fail, { maxAttempts: 1 })], consumer })
  /** Drains the queue, and asserts that the normal events were handled and the poison event was dead-lettered. */
  const expectTheEnd = async () => {
    await kit.drain()
    expect(handled.toSorted()).toEqual([1, 2, 3])
    expect(handled.indexOf(1)).toBeLessThan(handled.indexOf(2))
    expect(kit.deadLetters()).toMatchObject([{ rerun: { handlers: ['shop/die'] } }])
    expect(kit.left()).toBe(0)
    expect(textOf(kit.lines)).not.toContain(SECRET)
  }
  return { kit, expectTheEnd }
}

describe('a consumer', () => {
  it.each([
    ['that throw', throwing],
    ['that return rejected promises', rejecting],
  ])('works with a logger and telemetry %s', async (_, broken) => {
    const { kit, expectTheEnd } = start({ logger: broken, telemetry: broken })
    await kit.send(...EVENTS)
    await expectTheEnd()
  })

  it.each(['setVisibility', 'deadLetter'] as const)(
    "loses no event if its queue adapter's `%s` method throws",
    async (method) => {
      const { kit, expectTheEnd } = start()
      const broken = kit.consumerWith({ queue: { ...kit.options.queue, [method]: fail } })
      await kit.send(...EVENTS)
      for (let minute = 0; minute < 60; minute++) {
        const answer = kit.invoke(10, broken)
        await kit.pass(60_000)
        await answer
      }
      await expectTheEnd()
    },
  )

  it.each(['claim', 'complete', 'fail', 'markDead'] as const)(
    "loses no event if its ledger's `%s` method throws",
    async (method) => {
      const { kit, expectTheEnd } = start()
      const works = kit.ledger[method] as (...given: unknown[]) => unknown
      const breaks = (given: { readonly name: string }, ...rest: unknown[]) =>
        given.name === 'shop/die' || method === 'complete' ? fail() : works(given, ...rest)
      const broken = kit.consumerWith({ ledger: { ...kit.ledger, [method]: breaks } })
      await kit.send(...EVENTS)
      expect((await kit.invoke(10, broken)).kept).toBeGreaterThanOrEqual(1)
      await expectTheEnd()
    },
  )

  it.each(THROWN)("counts the attempt as failed if a custom outbox's `commit` throws %s", async (_, make) => {
    const outbox = { kind: 'documentClient' as const, commit: () => Promise.reject(make()) }
    const swallow = on('order.placed', 'rerun', (_event, { commit }) => commit([]).catch(() => {}), { maxAttempts: 2 })
    const kit = createConsumerKit({ handlers: [swallow] })
    const consumer = createConsumer({ ...kit.options, outbox })
    await kit.send({ group: 'a', n: 1 })
    await kit.invoke(1, consumer)
    expect(kit.row({ group: 'a', n: 1 }, 'rerun')?.status).toBe('failed')
    expect(textOf(kit.lines)).not.toContain(SECRET)
  })

  it('sends at most ten ChangeMessageVisibility requests at a time for a batch of 1,000 messages', async () => {
    let running = 0
    let most = 0
    const setVisibility: ConsumerQueue['setVisibility'] = async (_, entries) => {
      most = Math.max(most, ++running)
      await new Promise((resolve) => setImmediate(resolve))
      running -= 1
      return entries.map(() => 'changed')
    }
    const queue = { setVisibility, deadLetter: async () => ({ status: 'sent' }) as const }
    const handlers = [on('order.placed', 'rerun', () => {})]
    const kit = createConsumerKit({ handlers, sqs: { queueName: 'queue' }, consumer: { queue } })
    await kit.send(...Array.from({ length: 1000 }, (_, n) => ({ n })))
    expect((await kit.invoke(1000)).kept).toBe(0)
    expect(most).toBe(10)
  })
})

describe('the default console logger', () => {
  it('logs valid JSON even if fields contain a BigInt, a cycle or a throwing getter', () => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
    const cycle: Record<string, unknown> = {}
    cycle['self'] = cycle
    const getter = Object.defineProperty({}, 'x', { get: fail, enumerable: true })
    for (const fields of [{ big: 1n }, cycle, { toJSON: fail }, getter]) consoleLogger.warn('a line', fields)
    const written = warn.mock.calls.map(([line]) => JSON.parse(line))
    warn.mockRestore()
    expect(written).toEqual([
      { level: 'WARN', message: 'a line', big: '1' },
      { level: 'WARN', message: 'a line', self: { self: '[circular]' } },
      { level: 'WARN', message: 'a line' },
      { level: 'WARN', message: 'a line', x: '[unreadable]' },
    ])
  })
})
