import { describe, expect, it } from 'vitest'
import type { NewEvent } from '../../../src/event/event.ts'
import { DAY } from '../../support/durations.ts'
import { START } from '../simulator/simulator.ts'
import { increment } from '../simulator/site.ts'
import { COMMITTERS, type CommitSite, followUp, openCommitSite, type Run, type Turn } from './commit-site.ts'

/*
 * Crosses each way in which a commit can end with the options that have nothing to do with it. Only the ending of each
 * cause's plainest commit is written down.
 *
 *   A. Every other commit ends in the same way: with the same errors, attempts, final state and effects.
 *   B. AWS is healthy, so the attempt or the cursor advances from one run to the next, except after a lost claim.
 */

type Part = {
  /** Stores what the commit will find. */
  readonly prepare?: (site: CommitSite) => unknown
  readonly items?: Parameters<Turn['commit']>[0]
  readonly events?: readonly NewEvent[]
  readonly cancels?: readonly { source: string; key: string }[]
}
type Ending = { runs: [attempt: number, code?: string][]; state: string; commits: number }
type Cause = Part & {
  readonly beforeCommit?: (site: CommitSite, turn: Turn) => void
  readonly afterCommit?: () => void
  readonly ends: Ending
}

const deliverAt = new Date(START + DAY)
const used = followUp({ key: 'used' })
const TEXT = { pk: { S: 'text' }, sk: { S: '-' }, n: { S: 'not a number' } }

const SUCCEEDS: Ending = { runs: [[1]], state: 'handled', commits: 1 }
const fails = (code: string): Ending => ({ runs: [1, 2, 3].map((n) => [n, code]), state: 'dead', commits: 0 })

function fail(): never {
  throw new Error('the handler fails')
}

function takeOverOnce({ ledger }: CommitSite, { before }: Turn): void {
  const row = ledger.items().find(({ lease }) => lease !== undefined)
  if (before === 0) ledger.put({ ...row, token: { S: 'of another process' } })
}

const CAUSES: Record<string, Cause> = {
  'nothing is wrong': { ends: SUCCEEDS },
  'a condition fails': {
    items: [{ Put: { TableName: 'data', Item: TEXT, ConditionExpression: 'attribute_exists(pk)' } }],
    ends: fails('CONDITION_FAILED'),
  },
  'an update is invalid': {
    prepare: ({ data }) => data.put(TEXT),
    items: [increment('text')],
    ends: fails('INVALID_TRANSACTION'),
  },
  'an event is a duplicate': { prepare: ({ produce }) => produce([used]), events: [used], ends: SUCCEEDS },
  'a key has other data': {
    prepare: ({ produce }) => produce([{ ...used, data: 2 }]),
    events: [used],
    ends: fails('EVENT_CONFLICT'),
  },
  'a key to cancel is unknown': { cancels: [{ source: 'mail', key: 'unknown' }], ends: SUCCEEDS },
  'a cancel comes too late': {
    prepare: ({ produce }) => produce([used]),
    cancels: [{ source: 'mail', key: 'used' }],
    ends: SUCCEEDS,
  },
  'an event to cancel is canceled already': {
    prepare: async ({ produce }) => {
      await produce([{ ...used, deliverAt }])
      await produce([], [{ source: 'mail', key: 'used' }])
    },
    cancels: [{ source: 'mail', key: 'used' }],
    ends: SUCCEEDS,
  },
  'an event was canceled in advance': {
    prepare: ({ produce }) => produce([], [{ source: 'mail', key: 'used' }]),
    events: [{ ...used, deliverAt }],
    ends: SUCCEEDS,
  },
  'the claim is lost': { beforeCommit: takeOverOnce, ends: { ...SUCCEEDS, runs: [[1, 'CLAIM_LOST'], [1]] } },
  'the handler throws before it': { beforeCommit: fail, ends: fails('thrown') },
  'the handler throws after it': { afterCommit: fail, ends: { ...SUCCEEDS, runs: [[1, 'thrown']] } },
}

const extra = (more?: Partial<NewEvent>) => followUp({ type: 'extra', ...more })

/** What else a commit carries. Each leaves one outbox row of the type `extra`, or one canceled row of `scheduled`. */
const EXTRAS: Record<string, Part> = {
  'no event': {},
  'a plain event': { events: [extra()] },
  'an event with a key and a group': { events: [extra({ key: 'new', group: 'list' })] },
  'a timer': { events: [extra({ timer: 'reminder', deliverAt })] },
  'a cancel': {
    prepare: ({ produce }) => produce([followUp({ type: 'scheduled', key: 'waiting', deliverAt })]),
    cancels: [{ source: 'mail', key: 'waiting' }],
  },
}

const OPTIONS = Object.keys(EXTRAS).flatMap((carries) =>
  [false, true].flatMap((hasNext) => [false, true].map((isLate) => ({ carries, hasNext, isLate }))),
)

async function play(runner: (typeof COMMITTERS)[number], cause: Cause, options: (typeof OPTIONS)[number]) {
  const parts = [cause, EXTRAS[options.carries] as Part]
  const site: CommitSite = openCommitSite(runner, async (turn) => {
    if (options.isLate) await turn.untilDeadline()
    cause.beforeCommit?.(site, turn)
    await turn.commit([increment('count'), ...(cause.items ?? [])], {
      events: parts.flatMap(({ events = [] }) => events),
      cancels: parts.flatMap(({ cancels = [] }) => cancels),
      next: options.hasNext && 'page 2',
    })
    cause.afterCommit?.()
  })
  for (const { prepare } of parts) await prepare?.(site)
  const end = await site.play()

  const firstPage = site.runs.filter(({ cursor }) => cursor === undefined)
  const extras = site.outbox.items().filter(({ type, canceled }) => type?.S === (canceled ? 'scheduled' : 'extra'))
  return {
    ...end,
    runs: firstPage.map(({ attempt, code }) => (code === undefined ? [attempt] : [attempt, code])),
    commits: site.effects.filter((name) => name === 'count').length,
    extras: extras.length,
    laterPages: site.runs.length - firstPage.length,
    repeatedRuns: site.runs.filter((run, n) => isRepeated(site.runs[n - 1], run)).length,
  }
}

function isRepeated(last: Run | undefined, { attempt, cursor }: Run): boolean {
  return last !== undefined && last.code !== 'CLAIM_LOST' && last.attempt === attempt && last.cursor === cursor
}

describe.for(COMMITTERS)('a commit in %s ends in the same way with any other options', (runner) => {
  it.for(Object.entries(CAUSES))('if %s', async ([, cause]) => {
    const { commits } = cause.ends
    for (const options of OPTIONS)
      expect.soft(await play(runner, cause, options), JSON.stringify(options)).toEqual({
        ...cause.ends,
        extras: options.carries === 'no event' ? 0 : commits,
        laterPages: options.hasNext ? commits : 0,
        repeatedRuns: 0,
        hasNextRun: true,
        violations: [],
      })
  })
})
