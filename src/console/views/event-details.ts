import { given } from '../../base/options.ts'
import type { HandlerState } from '../../ledger/handlings.ts'
import type { ChainEvent } from '../../ops/find/chain.ts'
import type { EventRef } from '../../ops/find/find-event.ts'
import { oneId, resolveIds } from '../../ops/find/resolve-ids.ts'
import { isSmallTable, type SearchOptions } from '../../ops/find/search.ts'
import { namesOf } from '../../ops/letters/dead-item.ts'
import { nextRunOf } from '../../ops/planned-waits.ts'
import type { HistoryEntry } from '../../ops/row-summary.ts'
import { type EventView, showEvent } from '../../ops/show/show-event.ts'
import { nameInOutbox } from '../../ops/state-names.ts'
import { pauseText } from '../../ops/status/concerns.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import type { MaybeUnchecked } from '../../ops/unchecked.ts'
import { BEHIND_OTHERS, progressText, withoutRow } from '../../ops/wiring/owed.ts'
import type { DevFile, DevTools, EventDetails, EventStory, HandlerRun, HandlerStory, Step } from './api.ts'
import { describeState, stackOf, statesOf, worstState } from './describe-state.ts'

type Query = Readonly<Record<string, string | undefined>>

/** In `dev`: no consumer has got the event. */
export const UNHANDLED = { state: 'unhandled', stateName: 'unhandled' } as const

/** Reads an event, and tells one page of its chain as a timeline. */
export async function readEventDetails(
  system: CheckedSystem,
  query: Query,
  dev: DevTools | undefined,
): Promise<EventDetails | undefined> {
  const search =
    query['scan'] === undefined ? { onEstimate: isSmallTable } : { onEstimate: () => true, scanLedgers: true }
  const shown = { data: query['data'] === 'yes', page: Number(query['page'] ?? 1) }
  const view = await showEvent(system, await refOf(system, query, search), { ...search, ...shown })
  if (view === undefined) return undefined
  const { id, event, row, handlers, chain, pauses = [] } = view
  const alone = {
    id,
    depth: 0,
    handlers,
    owedBy: view.owedBy,
    ...given({ skippedBy: view.skippedBy }),
    ...namesOf(event ?? row),
    ...given({ state: row?.state, created: row?.created }),
  }
  const timeline = (chain?.events ?? [alone]).map((one) =>
    one.id === id ? storyOf({ ...one, handlers }, ownSteps(view), dev) : storyOf(one, [], dev),
  )
  return {
    ...view,
    runs: dev?.runs(id) ?? [],
    timeline,
    notes: pauses.map(pauseText),
    ...(dev && { unchecked: uncheckedIn(view, dev) }),
  }
}

/** In `dev`, the only destination that is not a queue is the router, and all its consumers are known. */
export function uncheckedIn({ unchecked = [] }: MaybeUnchecked, dev: DevTools | undefined): readonly string[] {
  return unchecked.filter((text) => dev === undefined || text !== BEHIND_OTHERS)
}

async function refOf(system: CheckedSystem, query: Query, search: SearchOptions): Promise<EventRef> {
  const { id = '', source, key = '', exact, group, sequence } = query
  if (source !== undefined)
    return group === undefined
      ? { source, key, exact: exact !== undefined }
      : { source, group, sequence: Number(sequence) }
  return { id: oneId(await resolveIds(system, [id], search)) }
}

/** The handlers in `dev` that take this type, and have not started. */
export function awaitedHandlers(
  files: readonly DevFile[],
  type: string | undefined,
  started: readonly { readonly name: string }[],
): readonly string[] {
  return files
    .flatMap(({ outline }) => outline ?? [])
    .flatMap(({ name, handlers }) =>
      handlers.filter(({ types }) => types.includes(type ?? '')).map((one) => `${name}/${one.name}`),
    )
    .filter((name) => !started.some((one) => one.name === name))
}

function storyOf(event: ChainEvent, own: readonly Step[], dev: DevTools | undefined): EventStory {
  const runs = dev?.runs(event.id).toReversed() ?? []
  const isUntouched = event.handlers.length === 0
  // `dev` keeps an event until the code takes it. So the current code says who gets one that no handler has started.
  const awaited =
    dev !== undefined && isUntouched && event.state === 'relayed'
      ? awaitedHandlers(dev.files(), event.type, []).map((name) => ({ name, text: 'not started' }))
      : withoutRow(event).map((one) => ({ name: one.name, text: progressText(one) }))
  const handlers = [
    ...event.handlers.map((row) => handlerStory(row, runs)),
    ...awaited.map((one): HandlerStory => ({ ...one, ...statesOf('not started'), steps: [] })),
  ]
  const crashes = runs
    .filter((run) => run.handlers.length === 0)
    .map(({ at, error, output }) => ({
      at,
      state: 'failed',
      text: 'the function failed',
      output,
      ...given({ failure: error }),
    }))
  const isDead = own.some(({ state }) => state === 'dead')
  const worst = dev?.unhandled().some(({ id }) => id === event.id)
    ? UNHANDLED
    : isDead
      ? statesOf('dead')
      : worstState(isUntouched && event.state !== 'relayed' ? [] : handlers)
  return {
    ...event,
    state: event.state ?? 'unknown',
    stateName: worst?.stateName ?? (event.state === undefined ? 'unknown' : nameInOutbox({ state: event.state })),
    ...given({ handled: worst?.state }),
    handlers,
    steps: inOrder([...own, ...crashes]),
  }
}

/** What happened to the row of an event, and to messages that no ledger row accounts for. */
function ownSteps({ row, deadLetters, handlers }: EventView): readonly Step[] {
  const steps = deadLetters
    .filter(({ handler }) => !handlers.some(({ name }) => name === handler))
    .map(
      ({ since, handler, reason }): Step => ({ at: since, state: 'dead', text: `${handler} gave up`, failure: reason }),
    )
  if (row === undefined) return steps
  const { state, created = 0, due = 0, failure, history } = row
  if (state === 'dead') steps.push({ at: created, state, text: 'dead in the outbox table', ...given({ failure }) })
  if (state === 'waiting') steps.push({ at: due, state, text: 'will be sent' })
  return [...steps, ...history.map(actStep)]
}

function handlerStory(row: HandlerState, runs: readonly HandlerRun[]): HandlerStory {
  const seen = runs.flatMap(({ at, ms, output, handlers }) =>
    // The handlers of one invocation share its output.
    handlers.flatMap((result, n) =>
      result.name === row.name ? [{ ...result, at, ms, output: n === 0 ? output : '' }] : [],
    ),
  )
  const stored = describeState(row)
  // A run that has ended knows more than the ledger, for example that its process crashed.
  const { name, state, stateName, text } =
    (stored.state === 'running' && seen.findLast(({ token }) => token === row.token)) || stored
  const attempts =
    seen.length > 0 ? seen.map(({ thrown, ...step }) => ({ ...step, stack: stackOf(thrown) })) : storedSteps(row)
  const nextAt = stored.stateName === 'retrying' || stored.stateName === 'waiting' ? nextRunOf(row) : undefined
  return {
    name,
    state,
    stateName,
    text,
    ...given({ nextAt, turn: row.turn, cursor: row.cursor }),
    steps: inOrder([...attempts, ...row.history.map(actStep)]),
  }
}

/** The ledger keeps the last failed attempts, and the last change. */
function storedSteps(row: HandlerState): readonly Step[] {
  const failed = (row.errors ?? []).map((error) => ({
    at: error.at,
    state: 'failed',
    text: `attempt ${error.attempt} failed`,
    failure: `${error.name}: ${error.message}`,
    stack: stackOf(error),
  }))
  const { state, text, failure, thrown } = describeState(row)
  return thrown === undefined ? [...failed, { at: row.changed, state, text, ...given({ failure }) }] : failed
}

function actStep({ at, action, by, reason }: HistoryEntry): Step {
  return { at, state: action, text: `${action} by ${by}${reason === undefined ? '' : `: ${reason}`}` }
}

function inOrder(steps: readonly Step[]): readonly Step[] {
  return steps.toSorted((a, b) => a.at - b.at)
}
