import type { Clock } from '../../../src/base/clock.ts'
import { type Commit, type HandlerContext, on } from '../../../src/consumer/index.ts'
import type { Event, NewEvent } from '../../../src/event/event.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Process } from '../simulator/process.ts'
import { REGION } from '../simulator/simulator.ts'
import { nameOf, openSite, RUNNERS } from '../simulator/site.ts'

export const COMMITTERS = [...RUNNERS, 'processOnce'] as const

/** One call of the handler. `code` is that of the error that it threw. */
export type Run = { readonly attempt: number; readonly cursor: unknown; code?: string }

export type Turn = {
  readonly commit: Commit
  /** How many runs came before this one. */
  readonly before: number
  /** Waits until the attempt has only its reserve of one second left. */
  readonly untilDeadline: () => Promise<void>
}

type Options = Partial<Parameters<typeof openSite>[0]>

const LEASE_SECONDS = 20
/** How long after its start an attempt reaches its deadline. */
export const DEADLINE_MS = (LEASE_SECONDS - 1) * 1000

export const followUp = (more: Partial<NewEvent> = {}): NewEvent => ({ source: 'mail', type: 'sent', data: 1, ...more })

/**
 * Opens a healthy site whose handler has three attempts. `handle` is the first page of the event `g1`. A further page
 * commits nothing, and neither does `g2`, the group's next event.
 */
export function openCommitSite(runner: (typeof COMMITTERS)[number], handle: (turn: Turn) => unknown, more?: Options) {
  const runs: Run[] = []
  let hasNextRun = false

  const run = async (process: Process, event: Event, { attempt, cursor, commit }: HandlerContext) => {
    if (nameOf(event) === 'g2') {
      hasNextRun = true
      return
    }
    // A handler that waits for `ctx.signal` could no longer commit.
    const untilDeadline = () => process.clock.sleep(DEADLINE_MS)
    const one: Run = { attempt, cursor }
    const before = runs.push(one) - 1
    try {
      await (cursor === undefined ? handle({ commit, before, untilDeadline }) : commit([]))
    } catch (error) {
      one.code = (error as { code?: string }).code ?? 'thrown'
      throw error
    }
  }

  const options = { maxAttempts: 3, backoff: { firstSeconds: 1, capSeconds: 1 }, onDeadLetter: 'continue' } as const
  const site = openSite({
    runner,
    seed: 0,
    longPolls: true,
    leaseSeconds: LEASE_SECONDS,
    onceLease: () => ({ leaseSeconds: LEASE_SECONDS }),
    // The lease of `processOnce` must end before its function does.
    functionMs: (LEASE_SECONDS + (runner === 'processOnce' ? 10 : 0)) * 1000,
    handlers: (process) => [on('t', 'h', (event, context) => run(process, event, context), options)],
    ...more,
  })

  return {
    ...site,
    runs,
    /** Writes events as another producer does. */
    produce: (events: readonly NewEvent[], cancels: readonly { source: string; key: string }[] = []) =>
      site.operate(({ dynamo: client, clock }) =>
        createOutbox({ client, clock: clock as Clock, tableName: 'outbox', region: REGION }).transact({
          events,
          cancels,
        }),
      ),
    /** Writes both events, and returns the state of the first one once the second has run, or after `ms`. */
    play: async (ms = 5 * MINUTE) => {
      const { id } = site.write('g')
      site.write('g')
      await site.until(() => hasNextRun, ms)
      return { state: stateOf(site.rows().find((row) => row.id === id)), hasNextRun, violations: site.violations }
    },
  }
}

export type CommitSite = ReturnType<typeof openCommitSite>
