import { describe, expect, it } from 'vitest'
import { type HandlerOptions, retryLater } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { sampleOf } from '../runs.ts'
import type { Runner } from '../simulator/site.ts'
import { COMMITS, openShop, PAUSES, SLOTS, TOMBSTONES, type Trouble } from './shop.ts'

type Request = {
  readonly hit: Omit<Trouble, 'kind'>
  readonly options?: HandlerOptions
  /** The options of the handler's commit. */
  readonly commits?: (name: string, now: number) => object
  /** Thrown instead of a commit while the outage lasts. It then hits only what follows the handler's start. */
  readonly throws?: () => unknown
  /** By default, a worker and `processOnce` make the request too. */
  readonly runners?: readonly Runner[]
}

const followUp = { source: 'mail', type: 'follow-up', data: null }
const rateLimit = { runs: 10, perSeconds: 1 }

/** Each request that can come between a claim and the write of its result. */
const REQUESTS: Readonly<Record<string, Request>> = {
  'the commit': { hit: COMMITS },
  "the commit's read of a sequence number": {
    hit: { op: 'Query', mentions: 'G#mail' },
    commits: () => ({ events: [{ ...followUp, group: 'g' }] }),
  },
  "the commit's read of a timer": {
    hit: { mentions: 'H#timer' },
    commits: (timer, now) => ({ events: [{ ...followUp, timer, deliverAt: now + 30 * DAY }] }),
  },
  "the rate limit's turn": {
    hit: { op: 'UpdateItem', mentions: '"line ' },
    options: { rateLimit },
    runners: ['worker'],
  },
  "the rate limit's slot": { hit: SLOTS, options: { rateLimit }, runners: ['worker'] },
  'the read of the pauses': { hit: PAUSES },
  'the tombstone before the run': { hit: TOMBSTONES, runners: ['processOnce'] },
  'the tombstone after the run': { hit: TOMBSTONES, throws: () => retryLater({ seconds: 20 }) },
  'the write of a pause': {
    hit: { op: 'UpdateItem', mentions: '"pause"' },
    throws: () => retryLater({ seconds: 20, all: true }),
  },
}

const FAULTS: Readonly<Record<string, Trouble>> = {
  'gets no answer': { kind: 'dropped' },
  'takes 1.9 s': { kind: 'slow', takesMs: 1900 },
  'is applied without an answer': { kind: 'lost' },
}

type Setting = { readonly runner: Runner; readonly seconds: number; readonly timeoutSeconds?: number }

function settingsOf({ runners = ['worker', 'processOnce'] }: Request): Setting[] {
  const functions = [30, 3, 1].flatMap((seconds): Setting[] => [
    { runner: 'Lambda consumer', seconds },
    { runner: 'Lambda consumer', seconds, timeoutSeconds: Math.ceil(seconds / 3) },
  ])
  return [...functions, ...runners.map((runner) => ({ runner, seconds: 30 }))]
}

describe.each(Object.entries(REQUESTS))('no attempt is used up if, for ten minutes, %s', (_, request) => {
  const cells = Object.entries(FAULTS).flatMap(([fault, trouble]) =>
    settingsOf(request).map((setting) => ({ fault, trouble, timeoutSeconds: undefined, ...setting })),
  )

  it.each(sampleOf(cells, 5))(
    '$fault ($runner, $seconds s, timeoutSeconds $timeoutSeconds)',
    async ({ trouble, runner, seconds, timeoutSeconds }) => {
      const outage = [{ ...request.hit, ...trouble }]
      const shop = openShop({
        runner,
        functionMs: seconds * 1000,
        // The loop around `processOnce` gives each call a whole lease, which fits into the function only once.
        batch: runner === 'processOnce' ? 1 : 10,
        crashesOnce: true,
        options: { ...request.options, ...(timeoutSeconds && { timeoutSeconds }) },
        handle: ({ name, commit, process }) => {
          if (request.throws === undefined || shop.faultsAreOff())
            return commit(request.commits?.(name, process.clock.now()))
          shop.trouble(outage, seconds * 1000)
          throw request.throws()
        },
      })
      const names = [shop.write('g'), shop.write('g'), shop.write('g'), shop.write()].map(({ name }) => name)

      await shop.crashed()
      if (request.throws === undefined) shop.trouble(outage)
      await shop.pass(10 * MINUTE)
      expect(shop.processes.flatMap(shop.wire.met)).not.toEqual([])

      await shop.expectRecovery(...names)
    },
  )
})
