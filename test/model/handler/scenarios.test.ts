import { once } from 'node:events'
import { describe, expect, it, vi } from 'vitest'
import type { Clock } from '../../../src/base/clock.ts'
import { OutboxError, permanentError } from '../../../src/base/errors.ts'
import {
  createConsumer,
  type HandlerContext,
  type HandlerOptions,
  on,
  retryLater,
} from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { writeTombstone } from '../../../src/ledger/operations/change-ledger-entry.ts'
import * as ops from '../../../src/ops/index.ts'
import type { StoredMessage } from '../../../src/testing/sqs/queue-state.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { peakOf } from '../../support/starts.ts'
import { sampleOf } from '../runs.ts'
import { count, nameOf, OWN_LOOPS, openSite, RUNNERS, type Runner } from '../simulator/site.ts'

const SECRET = 'ann@example.com'
const by = 'me'

/** Faulty behavior that the `mail` handler runs before its commit, until the test calls `fix()`. */
type HandlerFault = (name: string, context: HandlerContext, clock: Clock) => unknown

function open(runner: Runner, handlerFault: HandlerFault, { options, ...more }: Pick<Scenario, 'workers' | 'options'>) {
  let isFixed = false
  const attempts: number[] = []
  const starts: number[] = []
  const types = ['t']
  const site = openSite({
    ...more,
    runner,
    handlers: ({ clock }) => {
      const mail = async (event: Event, context: HandlerContext) => {
        attempts.push(context.attempt)
        starts.push(clock.now())
        if (!isFixed && (await handlerFault(nameOf(event), context, clock)) === 'return') return
        await count('mail', event, context)
      }
      return [
        on('t', 'charge', (event, context) => count('charge', event, context)),
        on(types, 'mail', mail, { maxAttempts: 3, onDeadLetter: 'continue', ...options }),
      ]
    },
  })
  const fix = (): void => {
    isFixed = true
  }
  return {
    ...site,
    runner,
    attempts,
    starts,
    /** The seconds between the runs of `mail`. */
    gaps: () => starts.slice(1).map((start, n) => (start - (starts[n] ?? 0)) / 1000),
    /**
     * Returns the writes expected from the `charge` handler. There are none with `createClaimer`, which runs only the
     * `mail` handler here.
     */
    charges: (name: string) => (runner === 'claimer' ? [] : [`charge ${name}`]),
    types,
    fix,
    mails: () => site.effects.flatMap((effect) => (effect.startsWith('mail ') ? [effect.slice(5)] : [])),
    dead: async () => (await site.operate((system) => ops.listDeadLetters(system))).items,
    retrying: async () => (await site.operate((system) => ops.listRetries(system, {}))).items,
    fixAndRedrive: async (): Promise<void> => {
      fix()
      await site.operate((system) => ops.redrive(system, { outOfOrder: true, select: { all: true }, by }))
      await site.pass(2 * MINUTE)
    },
  }
}

type Scenario = {
  readonly handlerFault?: HandlerFault
  readonly workers?: number
  readonly options?: HandlerOptions
  /** The runners (ways to run a handler) for which this scenario is skipped, each with the reason. */
  readonly not?: Partial<Record<Runner, string>>
  readonly play: (site: ReturnType<typeof open>) => Promise<void>
}

const throwing =
  (error: () => unknown, events = /./): HandlerFault =>
  (name) =>
    events.test(name) && Promise.reject(error())
const broken = () => new TypeError('fetch failed', { cause: new Error(SECRET) })
const refused = () => permanentError(SECRET)

const NO_LETTERS = { processOnce: 'its user stores dead letters, and sends them again' }
const NO_CONTEXT = { claimer: 'it runs no handler, so it has no context, and sees nothing that is thrown' }
const NO_OPTIONS = { ...NO_CONTEXT, processOnce: 'it takes a function, not a handler with options' }
const NO_SCHEDULE = { claimer: 'its user decides what runs when', processOnce: 'its user decides what runs when' }

const doubling = (error: () => Error): Scenario => ({
  not: NO_CONTEXT,
  handlerFault: throwing(error),
  play: async (site) => {
    site.write()
    expect(await site.until(() => site.attempts.length === 6, 10 * MINUTE)).toBe(true)
    expect(site.gaps()).toHaveLength(5)
    // The upper bound allows for 20 % jitter, and for an idle worker that polls only every five seconds.
    for (const [n, gap] of site.gaps().entries()) expect(gap).toSatisfy((s) => s >= 5 * 2 ** n && s <= 6 * 2 ** n + 6)
  },
})

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  "stores each failed attempt's error for operators, but keeps the error message out of the logs": {
    not: { ...NO_CONTEXT, ...NO_LETTERS },
    handlerFault: throwing(broken, /g1/),
    play: async (site) => {
      const [{ id }] = [site.write('g'), site.write('g')]
      await site.pass(12_000)
      expect(await site.retrying()).toMatchObject([{ id, handler: 'c/mail', group: 'g' }])
      expect(site.mails()).toEqual([])
      await site.pass(MINUTE)
      expect(site.mails()).toEqual(['g2'])
      expect(await site.dead()).toMatchObject([{ id, reason: expect.stringContaining('fetch failed') }])
      const errors = JSON.stringify(await site.operate((system) => ops.showEvent(system, { id })))
      for (const text of [SECRET, 'scenarios.test.ts', '"attempt":3']) expect(errors).toContain(text)
      expect(site.logs.join()).toContain('scenarios.test.ts')
      expect(site.logs.join()).not.toMatch(/ann@|fetch failed/)
    },
  },
  'keeps handling other events while a handler hangs, and dead-letters the hanging event': {
    not: NO_SCHEDULE,
    workers: 3,
    handlerFault: (name) => name === 'k1' && new Promise(() => {}),
    play: async (site) => {
      const { id } = site.write()
      await site.pass(10_000)
      await site.restart()
      await site.pass(25_000)
      for (let n = 0; n < 20; n += 1) site.write()
      expect(await site.until(() => site.mails().length === 20, 2 * MINUTE)).toBe(true)
      await site.pass(4 * MINUTE)
      expect(await site.dead()).toMatchObject([{ id }])
    },
  },
  'redrives an event only to the failed handler, even after the idempotency records have expired': {
    not: { ...NO_CONTEXT, ...NO_LETTERS },
    handlerFault: throwing(refused),
    play: async (site) => {
      site.write()
      await site.pass(MINUTE)
      await site.restart(31 * DAY)
      await site.fixAndRedrive()
      expect(site.effects).toEqual(['charge k1', 'mail k1'])
      expect(await site.dead()).toEqual([])
    },
  },
  "keeps the order of each group's dead letters when many groups are redriven": {
    not: NO_LETTERS,
    handlerFault: throwing(refused, /[13]$/),
    play: async (site) => {
      site.stopFaults()
      const many = 100
      for (let n = 0; n < 3 * many; n += 1) site.write(`g${n % many}-`)
      await site.pass(3 * MINUTE)
      expect(await site.retrying()).toEqual([])
      await site.fixAndRedrive()
      const groups = Map.groupBy(site.mails(), (name) => name.slice(0, -1))
      expect([...groups.values()].map((names) => names.map((name) => name.at(-1)).join())).toEqual(
        Array(many).fill('2,1,3'),
      )
    },
  },
  'handles a new event without waiting for the backlog of other groups': {
    not: NO_SCHEDULE,
    handlerFault: (name, _, clock) => name.startsWith('g') && clock.sleep(2000),
    play: async (site) => {
      for (let n = 0; n < 1000; n += 1) site.write(`g${n % 10}-`)
      await site.pass(5000)
      const { id } = site.write()
      // A worker chooses its next group itself. Behind a queue, SQS does: there the event must not wait once it is delivered.
      const hasQueue = site.queue.depth().visible > 0
      const receive = vi.spyOn(site.queue, 'receive')
      const isDelivered = () => receive.mock.results.at(-1)?.value.some(({ groupId }: StoredMessage) => groupId === id)
      if (hasQueue) expect(await site.until(isDelivered, 30 * MINUTE)).toBe(true)
      // Less than the 2 s that each event of the backlog takes.
      expect(await site.until(() => site.mails().includes('k1'), hasQueue ? 1900 : 10 * MINUTE)).toBe(true)
      if (!hasQueue) expect(site.mails().length).toBeLessThan(250)
    },
  },
  'counts no failed attempt while a handler throws retryLater': {
    not: NO_CONTEXT,
    handlerFault: throwing(() => retryLater({ seconds: 60, all: true })),
    play: async (site) => {
      for (const group of ['g', 'g', 'g']) site.write(group)
      await site.pass(20 * MINUTE)
      expect(await site.retrying()).toMatchObject([{ state: 'waiting', attempts: 0 }])
      site.fix()
      await site.pass(10 * MINUTE)
      expect(site.mails()).toEqual(['g1', 'g2', 'g3'])
      expect(new Set(site.attempts)).toEqual(new Set([1]))
    },
  },
  'doubles the retry delay each time the handler throws retryLater': doubling(() => retryLater()),
  'doubles the retry delay each time the handler throws an UNAVAILABLE error': doubling(
    () => new OutboxError('UNAVAILABLE', 'no answer'),
  ),
  'randomly shortens retry delays when `jitter` is set': {
    options: { maxAttempts: 9, backoff: { firstSeconds: 100, capSeconds: 100, jitter: true } },
    handlerFault: throwing(broken),
    play: async (site) => {
      site.write()
      expect(await site.until(() => site.attempts.length === 9, 20 * MINUTE)).toBe(true)
      expect(Math.min(...site.gaps())).toSatisfy((seconds) => seconds >= 50 && seconds < 85)
      expect(Math.max(...site.gaps())).toBeLessThan(106)
    },
  },
  'reports handled events and failed attempts in metrics, and failures in the log': {
    handlerFault: throwing(broken, /g1/),
    play: async (site) => {
      for (const group of ['g', 'g']) site.write(group)
      await site.pass(2 * MINUTE)
      expect(site.mails()).toEqual(['g2'])
      expect(Object.fromEntries(site.counts)).toMatchObject({ handled: site.effects.length, failed: 3 })
      expect(site.logs.filter((line) => line.includes('handler failed'))).toHaveLength(3)
      expect(site.logs.join()).not.toContain(SECRET)
    },
  },
  'stores no error message if a handler fails on an event that `forget` has erased': {
    handlerFault: throwing(broken),
    play: async (site) => {
      await site.operate((system) => ops.pause(system, { name: 'c/mail', by }))
      await site.pass(MINUTE)
      const { id } = site.write()
      await site.operate((system) =>
        writeTombstone(
          { client: system.dynamo, tableName: 'ledger', clock: system.clock as Clock },
          id,
          site.scheduler.now(),
          false,
        ),
      )
      await site.operate((system) => ops.resume(system, { name: 'c/mail' }))
      expect(await site.until(() => site.counts.has('failed'), 10 * MINUTE)).toBe(true)
      expect(JSON.stringify(site.ledger.items())).toContain('the event is forgotten')
      expect(JSON.stringify(site.ledger.items())).not.toContain(SECRET)
    },
  },
  'fails an attempt at its timeout, even if the handler ignores the abort and tries to commit': {
    not: NO_OPTIONS,
    options: { timeoutSeconds: 3 },
    handlerFault: (name, { signal }) => name === 'g1' && once(signal, 'abort'),
    play: async (site) => {
      for (const group of ['g', 'g']) site.write(group)
      await site.pass(MINUTE)
      expect(site.mails()).toEqual(['g2'])
      expect(site.attempts).toEqual([1, 2, 3, 1])
      expect(await site.dead()).toMatchObject([{ reason: expect.stringMatching(/TimeoutError.*timeoutSeconds/) }])
    },
  },
  'applies the rate limit to retries as well as first attempts': {
    not: NO_OPTIONS,
    workers: 3,
    options: { rateLimit: { runs: 2, perSeconds: 3 } },
    handlerFault: (name, { attempt }) => name.endsWith('2') && attempt === 1 && Promise.reject(broken()),
    play: async (site) => {
      for (let n = 0; n < 24; n += 1) site.write(`g${n % 8}-`)
      expect(await site.until(() => site.mails().length === 24, 5 * MINUTE)).toBe(true)
      expect(site.starts.length).toEqual(32)
      expect(peakOf(site.starts, 3000)).toEqual(2)
      expect(site.mails().filter((name) => name.startsWith('g7'))).toEqual(['g7-1', 'g7-2', 'g7-3'])
    },
  },
  'does not use up the rate limit for events that the `when` filter excludes': {
    not: NO_OPTIONS,
    options: { when: ({ data }) => data === 'critical', rateLimit: { runs: 1, perSeconds: 600 } },
    play: async (site) => {
      for (const group of ['g', 'g', 'g', undefined, undefined, undefined]) site.write(group)
      await site.pass(10_000)
      site.write('g', { data: 'critical' })
      await site.pass(20_000)
      expect(site.mails()).toEqual(['g4'])
      expect(site.starts.length).toEqual(1)
      expect(site.counts.get('handled')).toEqual(14)
      expect(await site.dead()).toEqual([])
      expect(await site.retrying()).toEqual([])
    },
  },
  "dead-letters an event if the handler's `when` filter returns undefined": {
    not: NO_OPTIONS,
    options: { when: (() => {}) as never },
    play: async (site) => {
      await site.operate((system) => ops.pause(system, { name: 'c/mail', by }))
      site.write()
      await site.pass(5 * MINUTE)
      expect(site.counts.has('failed')).toBe(false)
      await site.operate((system) => ops.resume(system, { name: 'c/mail' }))
      await site.pass(8 * MINUTE)
      expect(await site.dead()).toMatchObject([{ reason: expect.stringContaining('`when`') }])
      expect(site.starts).toMatchObject([])
    },
  },
  'commits all pages of a paginated handler before it starts the next event of the group': {
    not: NO_CONTEXT,
    handlerFault: async (name, context) => {
      const page = (context.cursor ?? 0) + 1
      if (page === 4) return undefined
      await count('mail', { key: `${name}.${page}` } as Event, context, { next: page })
      return 'return'
    },
    play: async (site) => {
      for (const group of ['g', 'g']) site.write(group)
      await site.pass(MINUTE)
      expect(site.mails()).toEqual(['g1.1', 'g1.2', 'g1.3', 'g1', 'g2.1', 'g2.2', 'g2.3', 'g2'])
      expect(await site.retrying()).toEqual([])
      expect(site.counts.get('handled')).toEqual(4)
    },
  },
  'does not run a paused handler until it is resumed': {
    play: async (site) => {
      await site.operate((system) => ops.pause(system, { name: 'c/mail', by }))
      // The polling claimer has already cached the pause state for ten seconds, so the test waits for that cache to
      // expire.
      if (site.runner === 'claimer') await site.pass(11_000)
      site.write()
      await site.pass(10 * MINUTE)
      expect(site.effects).toEqual(site.charges('k1'))
      await site.operate((system) => ops.resume(system, { name: 'c/mail' }))
      await site.pass(7 * MINUTE)
      expect(site.effects).toEqual([...site.charges('k1'), 'mail k1'])
    },
  },
  'neither retries nor stores an event that `forget` erases between two attempts': {
    not: { processOnce: 'it knows only the id, which does not lead `forget` to the outbox row' },
    handlerFault: throwing(broken, /g1/),
    play: async (site) => {
      const [{ id }] = [site.write('g', { data: SECRET }), site.write('g')]
      await site.pass(8000)
      await site.operate((system) => ops.forget(system, { id }, { by, undelivered: true }))
      await site.pass(2 * MINUTE)
      expect(await site.dead()).toEqual([])
      expect(await site.retrying()).toEqual([])
      expect(site.mails()).toEqual(['g2'])
      expect(JSON.stringify([site.outbox.items(), site.ledger.items()])).not.toContain(SECRET)
    },
  },
  'skips an event that `forget` erased while its handler was paused': {
    play: async (site) => {
      await site.operate((system) => ops.pause(system, { name: 'c/mail', by }))
      await site.pass(MINUTE)
      const [{ id }] = [site.write('g'), site.write('g')]
      await site.pass(MINUTE)
      await site.operate((system) => ops.forget(system, { id }, { by, undelivered: true }))
      await site.operate((system) => ops.resume(system, { name: 'c/mail' }))
      await site.pass(7 * MINUTE)
      expect(await site.dead()).toEqual([])
      expect(site.mails()).toEqual(['g2'])
    },
  },
  "lets `forget` erase the reason that an event's handler gave for pausing itself": {
    not: NO_CONTEXT,
    handlerFault: throwing(() => retryLater({ seconds: 600, all: true, reason: SECRET })),
    play: async (site) => {
      const { id } = site.write()
      await site.pass(MINUTE)
      expect(await site.operate(ops.readStatus)).toMatchObject({
        pauses: [{ reason: expect.stringContaining(SECRET) }],
      })
      await site.operate((system) => ops.forget(system, { id }, { by, undelivered: true }))
      expect(JSON.stringify(site.ledger.items())).not.toContain(SECRET)
    },
  },
  'leaves no unfinished ledger row after a dead letter is discarded': {
    not: NO_LETTERS,
    handlerFault: throwing(refused),
    play: async (site) => {
      site.write()
      await site.pass(MINUTE)
      await site.operate((system) => ops.discard(system, { select: { all: true }, by, reason: 'a test' }))
      await site.fixAndRedrive()
      expect(site.mails()).toEqual([])
      expect(site.ledger.items().filter(({ openKey }) => openKey)).toEqual([])
    },
  },
  'leaves no unfinished ledger row after the redrive of an event that had no handler': {
    not: { claimer: 'it takes every type', ...NO_LETTERS },
    play: async (site) => {
      site.write(undefined, { type: 'new' })
      await site.pass(12 * MINUTE)
      expect(await site.dead()).toHaveLength(1)
      site.types.push('new')
      await site.restart()
      await site.fixAndRedrive()
      expect(site.mails()).toEqual(['k1'])
      expect(site.ledger.items().filter(({ openKey }) => openKey)).toEqual([])
    },
  },
  'fails the attempt if DynamoDB rejects a commit that the handler did not await': {
    not: { ...NO_CONTEXT, ...NO_LETTERS },
    handlerFault: (_, { commit }) => {
      const Item = { pk: { S: 'none' }, sk: { S: '-' } }
      void commit([{ Put: { TableName: 'data', Item, ConditionExpression: 'attribute_exists(pk)' } }])
      return 'return'
    },
    play: async (site) => {
      site.write()
      await site.pass(MINUTE)
      expect(await site.dead()).toMatchObject([{ reason: expect.stringContaining('await') }])
    },
  },
}

const RUNNER_LABELS: Record<Runner, string> = {
  'Lambda consumer': 'a Lambda consumer',
  worker: 'a worker',
  claimer: 'a custom loop around `createClaimer`',
  processOnce: 'a custom loop around `processOnce`',
}
const LABELED_RUNNERS = [...RUNNERS, ...sampleOf(OWN_LOOPS)].map((runner) => [RUNNER_LABELS[runner], runner] as const)

describe.for(LABELED_RUNNERS)('%s', ([, runner]) => {
  const scenarios = Object.entries(SCENARIOS).filter(([, { not }]) => not?.[runner] === undefined)
  it.for(scenarios)('%s', async ([, { handlerFault = () => {}, play, not: _, ...more }]) => {
    const site = open(runner, handlerFault, more)
    await play(site)
    expect(site.violations).toEqual([])
  })
})

it.each([
  ['around', { around: 'span' }],
  ['logErrorMessages', { logErrorMessages: 'false' }],
  ['ignore', { ignore: 't' }],
  ['maxDepth', { maxDepth: 0 }],
])('createConsumer and runWorker reject an invalid `%s` option at startup', async (path, wrong) => {
  const options = { name: 'c', handlers: [on('t', 'mail', () => {})], ...(wrong as object) }
  const refusal = expect.objectContaining({ code: 'INVALID_SETTING', details: { path } })
  expect(() => createConsumer(options)).toThrow(refusal)
  await expect(runWorker({ ...options, source: 'shop', tableName: 'outbox' })).rejects.toEqual(refusal)
})
