import { INVALID_ACTION } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import type { ChainEvent } from '../../ops/find/chain.ts'
import { hasUnprovenRun } from '../../ops/lapsed-claim.ts'
import type { HandlerState } from '../../ops/planned-waits.ts'
import { nextRunOf, plannedWait } from '../../ops/planned-waits.ts'
import type { HistoryEntry } from '../../ops/row-summary.ts'
import type { EventView } from '../../ops/show/show-event.ts'
import { stateNameInChain } from '../../ops/state-names.ts'
import { handlersWithoutRow, progressText } from '../../ops/wiring/handler-progress.ts'
import type { DevFile, DevTools, EventState, HandlerRun, Step, TimelineEvent, TimelineHandler } from './api.ts'
import { describeState, type HandlerResult, progressOf, stackOf, worstOf } from './describe-state.ts'

/**
 * Returns the names of the handlers that subscribe to an event's `type` but have not started on it yet. `files` are the
 * consumer modules that `dev` has loaded.
 */
export function unstartedHandlers(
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

/** Builds the timeline entry for one event. `own` lists the steps that belong to no handler. */
export function timelineEventOf(event: ChainEvent, own: readonly Step[], dev: DevTools | undefined): TimelineEvent {
  const runs = dev?.runs(event.id).toReversed() ?? []
  const isUntouched = event.handlers.length === 0
  // List the handlers that have yet to start on this event. Under `dev`, if no handler has started, take the list from
  // the currently loaded code. The user may have added the first handler for this type after the event was written, and
  // `dev` then still delivers the event.
  const awaited =
    dev !== undefined && isUntouched && stateNameInChain(event) === 'relayed'
      ? unstartedHandlers(dev.files(), event.type, []).map((name) => ({ name, text: 'not started' }))
      : handlersWithoutRow(event).map((one) => ({ name: one.name, text: progressText(one) }))
  const handlers = [
    ...event.handlers.map((row) => handlerStory(row, runs)),
    ...awaited.map((one): TimelineHandler => ({ ...one, stateName: 'not started', steps: [] })),
  ]

  const crashes = runs
    .filter((run) => run.handlers.length === 0)
    .map(
      ({ at, error, output }): Step => ({
        at,
        stateName: 'retrying',
        text: 'the function failed',
        output,
        ...omitUndefined({ failure: error }),
      }),
    )

  const isDead = own.some(({ stateName }) => stateName === 'dead')
  const findWorst = (): EventState | undefined => {
    if (dev?.unhandled().some(({ id }) => id === event.id)) return 'unhandled'
    if (isDead) return 'dead'
    return isUntouched && event.state !== 'relayed' ? undefined : worstOf(handlers)?.stateName
  }
  const stateName = findWorst() ?? stateNameInChain(event) ?? 'unknown'

  const ignores = ({ outline }: DevFile): boolean => outline?.ignore.includes(event.type ?? '') === true
  const isIgnored = stateName === 'relayed' && handlers.length === 0 && dev?.files().some(ignores)

  const { state: inOutbox, ...facts } = event
  return {
    ...facts,
    stateName,
    isDeadItself: isDead || inOutbox === 'dead',
    ...(isIgnored && { isIgnored }),
    ...omitUndefined({ progress: progressOf(stateName, handlers) }),
    handlers,
    steps: inOrder([...own, ...crashes]),
  }
}

/**
 * Returns the timeline steps that belong to no handler. These are the changes to the event's outbox row, and any DLQ
 * message for the event that has no matching ledger row.
 */
export function ownSteps({ row, deadLetters, handlers }: EventView): readonly Step[] {
  const steps = deadLetters
    .filter(({ handler }) => !handlers.some(({ name }) => name === handler))
    .map(
      ({ since, handler, reason }): Step => ({
        at: since,
        stateName: 'dead',
        text: `${handler} gave up`,
        failure: reason,
      }),
    )
  if (row === undefined) return steps

  const { state, created = 0, due = 0, failure, history } = row
  if (state === 'dead')
    steps.push({ at: created, stateName: 'dead', text: 'dead in the outbox table', ...omitUndefined({ failure }) })
  if (state === 'scheduled') steps.push({ at: due, stateName: 'scheduled', text: 'will be sent' })
  return [...steps, ...history.map(actStep)]
}

/** If the ledger still says `running`, prefers the result that `dev` recorded for that run, which may be a crash. */
export function describeWithRuns(row: HandlerState, readRuns: () => readonly HandlerRun[]): HandlerResult {
  const stored = describeState(row)
  if (stored.stateName !== 'running') return stored

  const isSameRun = ({ name, token }: HandlerResult): boolean => name === row.name && token === row.token
  const run = readRuns().find(({ handlers }) => handlers.some(isSameRun))
  return { ...(run?.handlers.find(isSameRun) ?? stored), ...omitUndefined({ failure: run?.error }) }
}

function handlerStory(row: HandlerState, runs: readonly HandlerRun[]): TimelineHandler {
  const seen = runs.flatMap(({ at, ms, output, error, handlers }) =>
    // What was printed outside the handlers' runs stands only under the first one.
    handlers.flatMap((result, n) =>
      result.name === row.name
        ? [
            {
              ms,
              ...(result.hasCrashed && omitUndefined({ failure: error })),
              ...result,
              at,
              output: (n === 0 ? output : '') + (result.output ?? ''),
            },
          ]
        : [],
    ),
  )

  const stored = describeState(row)
  const { name, stateName, text } = describeWithRuns(row, () => runs)

  const attempts =
    seen.length > 0 ? seen.map(({ thrown, ...step }) => ({ ...step, stack: stackOf(thrown) })) : storedSteps(row)
  const nextAt = stored.stateName === 'retrying' || stored.stateName === 'waiting' ? nextRunOf(row) : undefined

  const provenRuns = hasUnprovenRun(row) ? row.runs - 1 : row.runs
  // Check whether the timeline lacks some of the handler's runs. That can happen because `dev` remembers only recent
  // invocations, and the ledger stores only recent errors.
  const listsRuns = seen.length > 0 || row.errors !== undefined
  const isCut = listsRuns && attempts.length < provenRuns

  return {
    name,
    stateName,
    text,
    ...omitUndefined({
      nextAt,
      turn: row.turn,
      cursor: row.cursor,
      planned: plannedWait(row),
      runs: isCut ? provenRuns : undefined,
    }),
    steps: inOrder([...(row.paged ? attempts.map(asPageStep) : attempts), ...row.history.map(actStep)]),
  }
}

type RunStep = Step & Pick<HandlerResult, 'textWithoutPages'>

/**
 * Removes "N pages written" from a step's text. The handler's heading shows the current total, and older totals next to
 * it would be confusing.
 */
function asPageStep({ textWithoutPages, ...step }: RunStep): Step {
  return { ...step, text: textWithoutPages ?? step.text, hasPages: true }
}

/**
 * Builds timeline steps from a ledger row, which stores only the recent failed attempts and the latest state change.
 */
function storedSteps(row: HandlerState): readonly RunStep[] {
  const { stateName, text, textWithoutPages, failure, thrown } = describeState(row)
  // Only the reason of the last failure says why DynamoDB found a write invalid. The stored errors do not.
  const refusal = INVALID_ACTION.test(failure ?? '') ? failure : undefined
  const failed = (row.errors ?? []).map(
    (error): RunStep => ({
      at: error.at,
      stateName: 'retrying',
      text: `attempt ${error.attempt} failed`,
      failure: (error === thrown ? refusal : undefined) ?? `${error.name}: ${error.message}`,
      stack: stackOf(error),
    }),
  )

  return thrown === undefined
    ? [...failed, { at: row.changed, stateName, text, ...omitUndefined({ textWithoutPages, failure }) }]
    : failed
}

function actStep({ at, action, by, reason }: HistoryEntry): Step {
  return { at, isAct: true, text: `${action} by ${by}${reason === undefined ? '' : `: ${reason}`}` }
}

function inOrder(steps: readonly Step[]): readonly Step[] {
  return steps.toSorted((a, b) => a.at - b.at)
}
