import { omitUndefined } from '../../base/members.ts'
import { failureKind } from '../../ops/failure-kind.ts'
import { pluralize } from '../../ops/format.ts'
import type { Concern, InternalConcern } from '../../ops/notice.ts'
import type { PauseState } from '../../ops/pause/pause.ts'
import { holdText, pauseText } from '../../ops/status/concerns.ts'
import type { HandlerStatus } from '../../ops/status/failures.ts'
import { WORST_FIRST } from '../../ops/status/severity.ts'
import type { InternalStatus } from '../../ops/status/status.ts'
import { messagesIn } from '../../ops/status/status-facts.ts'
import { type ConsumerResources, selectsHandler } from '../../ops/system.ts'
import { matchConsumer } from '../../ops/wiring/consumer-of.ts'

/** One line of the status banner: a root cause, together with its symptoms. */
export type RootCause = {
  readonly mood: 'bad' | 'warning'
  readonly text: string
  /** The handlers' error message, and the id of one event that failed with it. */
  readonly failure?: { readonly text: string; readonly example: string }
  /** When the problem began, in epoch milliseconds. */
  readonly since?: number
  /** The individual problems and affected handlers that this line summarizes. */
  readonly details: readonly string[]
  /**
   * The suggested next step: a console screen, a CLI command without the `dynamodb-outbox` prefix, or advice as text.
   */
  readonly next: { readonly screen: Screen } | { readonly command: string } | { readonly advice: string }
}

export type Screen = '/verify' | '/dead-letters' | '/retries'
type Status = Pick<
  InternalStatus,
  'at' | 'concerns' | 'handlers' | 'holds' | 'pauses' | 'consumers' | 'dead' | 'verified' | 'planned'
>

type RankedCause = RootCause & {
  readonly rank: (typeof WORST_FIRST)[number]
  /**
   * The number of affected events. Among problems of the same severity (`rank`), the one with more events is listed
   * first.
   */
  readonly events?: number
  /**
   * The names of the handlers and consumers whose events this problem holds up. If their SQS queues have old messages,
   * the banner lists that as a symptom of this problem, and not as a separate one.
   */
  readonly delays?: readonly string[]
}

type Kind = Exclude<Concern['kind'], 'retrying' | 'held' | 'paused'> | 'verifier'

/** For each kind of problem: the summary text if it occurs several times, and the suggested next step. */
const KINDS = {
  unaccounted: ['checks have found unaccounted events', { screen: '/verify' }],
  filling: ['queues are filling with messages in flight, and will stop delivering', { screen: '/retries' }],
  'no-sweeper': ['sweepers have never run', { command: 'doctor' }],
  sweeper: ['sweepers have stopped', { command: 'doctor' }],
  overdue: ['kinds of events are overdue in the outbox table', { command: 'doctor' }],
  stuck: ['consumers have messages in flight, and do not finish them', { command: 'doctor' }],
  late: ['handlers have not tried their events on time', { command: 'doctor' }],
  dead: ['places have dead letters', { screen: '/dead-letters' }],
  queue: ['consumers have old messages in their queues', { command: 'doctor' }],
  unread: ['things could not be read', { command: 'doctor' }],
  verifier: ['things could not be checked by the verifier', { screen: '/verify' }],
} as const satisfies Record<Kind, readonly [several: string, next: RootCause['next']]>

/**
 * Groups the problems that `status` has found (`concerns`) by root cause, most severe first. No problem is dropped:
 * each one is covered by one of the returned causes. `consumers` says which queue each handler reads.
 */
export function findRootCauses(status: Status, consumers: readonly ConsumerResources[] = []): readonly RootCause[] {
  const own = [...aboutFailures(status), ...aboutFailedWaits(status), ...aboutPauses(status)]
  const stopped = status.concerns.filter(({ kind }) => kind === 'sweeper' || kind === 'no-sweeper')

  const effects = new Map<RankedCause | Concern, string[]>()
  const rest = status.concerns.filter((concern): concern is InternalConcern & { readonly kind: Kind } => {
    if (isReportedByHandlers(concern, status)) return false
    const cause = causeOf(concern, own, status.concerns, consumers) ?? (isUnswept(concern) ? stopped[0] : undefined)
    if (cause !== undefined) effects.set(cause, [...(effects.get(cause) ?? []), concern.text])
    return cause === undefined
  })

  const byKind = Array.from(
    Map.groupBy(rest, ({ kind, about }): Kind => (about === 'verifier' ? about : kind)),
    ([kind, some]) =>
      together(
        kind,
        some,
        some.flatMap((one) => effects.get(one) ?? []),
      ),
  )

  const withEffects = own.map((cause) => ({ ...cause, details: [...cause.details, ...(effects.get(cause) ?? [])] }))
  return [...withEffects, ...byKind, ...aboutVerifier(status)]
    .sort((a, b) => WORST_FIRST.indexOf(a.rank) - WORST_FIRST.indexOf(b.rank) || (b.events ?? 0) - (a.events ?? 0))
    .map(({ rank: _, events: __, delays: ___, ...cause }) => cause)
}

/**
 * Whether a problem from `status` can be left out of the banner, because the lines for failing handlers and pauses
 * already report it in more detail.
 */
function isReportedByHandlers(concern: Concern, { concerns, handlers, consumers, dead }: Status): boolean {
  if (concern.kind === 'retrying' || concern.kind === 'held' || concern.kind === 'paused') return true
  // Events that the relay could not send are dead letters in the outbox table, so no handler's line covers them. If
  // there are any, the first problem of kind `dead` reports them, and must stay in the banner.
  if (concern.kind !== 'dead' || (dead.count > 0 && concern === concerns.find(({ kind }) => kind === 'dead')))
    return false
  return messagesIn(consumers.map(({ deadLetters }) => deadLetters)) <= sum(handlers.map(deadOf))
}

/**
 * Finds the root cause of a warning about old messages in a consumer's queue, such as a failing or paused handler of
 * that consumer.
 */
function causeOf(
  { kind, consumer }: Concern,
  causes: readonly RankedCause[],
  concerns: readonly Concern[],
  consumers: readonly ConsumerResources[],
) {
  if (kind !== 'queue' || consumer === undefined) return undefined

  // A handler that has moved keeps the name of its old consumer.
  const isOwn = (name: string): boolean => {
    const owners = matchConsumer(consumers, { name }).consumers
    return owners.length === 0 ? selectsHandler(consumer, name) : owners.some((one) => one.name === consumer)
  }

  return (
    causes.find(({ delays = [] }) => delays.some(isOwn)) ??
    concerns.find((other) => other.kind === 'stuck' && other.consumer === consumer)
  )
}

/**
 * Returns true if the problem is that events are overdue in the outbox table, which a stopped sweeper would explain.
 * Events for workers (consumers that poll the table) do not count, because the sweeper never sends them.
 */
function isUnswept({ kind, about }: InternalConcern): boolean {
  return kind === 'overdue' && about !== 'workers'
}

function together(kind: Kind, concerns: readonly Concern[], effects: readonly string[]): RankedCause {
  const [several, step] = KINDS[kind]
  const [only] = concerns.length === 1 ? concerns : []
  const texts = concerns.map(({ text }) => text)
  const command = only?.command

  return {
    rank: kind,
    mood: 'bad',
    text: only?.text ?? `${concerns.length} ${several}`,
    details: [...(only === undefined ? texts : []), ...effects],
    next: 'screen' in step || command === undefined ? step : nextOf(command),
    ...earliest(concerns),
  }
}

function nextOf(command: string): RootCause['next'] {
  return command === 'dead-letters' ? { screen: '/dead-letters' } : { command }
}

/**
 * A failing handler's status. A handler's dead letters can have a different error than its current retries. The handler
 * then gets two entries: one with `only: 'letters'` for the dead letters, and one with `only: 'retries'`.
 */
type FailingHandler = HandlerStatus & { readonly only?: 'letters' | 'retries' }

/**
 * Builds one banner line per error. Handlers that fail with the same error probably share a cause, such as a service
 * outage.
 */
function aboutFailures({ at, handlers, holds, pauses }: Status): readonly RankedCause[] {
  const failing = handlers.flatMap((handler): readonly FailingHandler[] => {
    const { name, failure, ofDead, dead, parked } = handler
    // Pick the error to show for the handler's dead letters. Prefer their own error (`ofDead`), and fall back to the
    // handler's general `failure`. Skip that fallback if events are retrying or waiting, because `failure` then
    // describes those events and not the dead letters.
    const why = ofDead ?? { failure: openOf(handler) > 0 ? '' : failure }
    const letters: FailingHandler = { ...handler, retrying: 0, waiting: 0, overdue: 0, ...why, only: 'letters' }

    // If an operator has paused the handler, report only its dead letters and the events that are blocked behind them
    // (parked). Its retrying and waiting events appear in the banner line for the pause.
    if (pauses.some((pause) => pause.operator !== undefined && selectsHandler(pause.name, name)))
      return dead + parked > 0 ? [letters] : []
    if (ofDead === undefined || failureKind(ofDead.failure) === failureKind(failure)) return [handler]
    return [letters, { ...handler, dead: 0, parked: 0, only: 'retries' }]
  })

  const causes = Map.groupBy(failing, ({ name, failure }) => failureKind(failure) || name)
  return Array.from(causes.values(), (some): RankedCause => {
    const held = holds.filter(({ handler }) => some.some(({ name, only }) => name === handler && only !== 'retries'))
    const running = some.filter(({ only }) => only !== 'letters')
    const resting = pauses.filter((pause) => isOwnPause(pause, running))
    const isDead = some.some(({ dead, parked }) => dead + parked > 0)
    const isYoung = !isDead && resting.length === 0 && some.every(({ overdue }) => overdue === 0)
    const [first] = some
    const who = some.length > 2 ? pluralize(some.length, 'handler') : some.map(({ name }) => name).join(' and ')

    return {
      rank: rankOfFailure({ isHeld: held.length > 0, isDead, isYoung }),
      events: sum(some.map((one) => openOf(one) + one.dead + one.parked)),
      delays: some.filter((one) => openOf(one) > 0).map(({ name }) => name),
      mood: isYoung ? 'warning' : 'bad',
      text: `${who}: ${countsOf(some)}${held.length > 0 ? `, ${pluralize(held.length, 'held group')}` : ''}`,
      ...(first?.failure && { failure: { text: first.failure, example: first.example } }),
      details: [
        ...(some.length > 1 ? some.map((one) => `${one.name}: ${countsOf([one])}`) : []),
        ...resting.map((pause) => pauseText(pause, at)),
        ...held.slice(0, NAMED_HOLDS).map(holdText),
      ],
      next: { screen: isDead ? '/dead-letters' : '/retries' },
      ...earliest([...some, ...running.flatMap(({ only, ofDead }) => (only ? [] : (ofDead ?? []))), ...held]),
    }
  })
}

function rankOfFailure(failure: Record<'isHeld' | 'isDead' | 'isYoung', boolean>): RankedCause['rank'] {
  if (failure.isHeld) return 'held'
  if (failure.isDead) return 'dead'
  return failure.isYoung ? 'young' : 'retrying'
}

/**
 * Builds a banner line for each handler that has failed on some events and cannot retry them yet, because of its rate
 * limit.
 */
function aboutFailedWaits({ planned = [], pauses }: Status): readonly RankedCause[] {
  return planned.flatMap(({ name, failed }): readonly RankedCause[] => {
    if (failed === undefined) return []

    const { count: events, failure: text, example, since } = failed
    const isBad = failed.isMost && !pauses.some((pause) => selectsHandler(pause.name, name))
    return [
      {
        rank: isBad ? 'retrying' : 'young',
        events,
        mood: isBad ? 'bad' : 'warning',
        text: `${name}: ${events.toLocaleString('en')} failed, and waiting for the rate limit`,
        failure: { text, example },
        since,
        details: [],
        next: { screen: '/retries' },
      },
    ]
  })
}

const NAMED_HOLDS = 5

/** Whether `pause` was set by one of these handlers itself, in reaction to a failure, and not by an operator. */
function isOwnPause(pause: PauseState, handlers: readonly HandlerStatus[]): boolean {
  return pause.operator === undefined && handlers.some(({ name }) => name === pause.name)
}

/** Builds the banner lines for pauses, merging those with the same operator and reason. */
function aboutPauses({ at, pauses, handlers }: Status): readonly RankedCause[] {
  const isToldAbove = (pause: PauseState): boolean =>
    isOwnPause(pause, handlers) && !pauses.some((other) => other.operator && selectsHandler(other.name, pause.name))
  const why = ({ operator, reason }: PauseState): string =>
    operator === undefined ? `themselves${inBrackets(reason)}` : `${operator.by}${inBrackets(operator.reason)}`

  const causes = Map.groupBy(
    pauses.filter((pause) => !isToldAbove(pause)),
    why,
  )

  return Array.from(causes, ([who, some]): RankedCause => {
    const texts = some.map((pause) => pauseText(pause, at))
    const open = handlers.filter((one) => openOf(one) > 0 && some.some(({ name }) => selectsHandler(name, one.name)))
    return {
      rank: 'paused',
      delays: some.map(({ name }) => name),
      mood: 'bad',
      text: some.length > 1 ? `${some.length} handlers or consumers are paused by ${who}` : texts.join(),
      details: [
        ...(some.length > 1 ? texts : []),
        ...open.map((one) => `${one.name}: ${countsOf([{ ...one, dead: 0, parked: 0 }])}${inBrackets(one.failure)}`),
      ],
      next: { screen: '/retries' },
      ...earliest(some.flatMap(({ operator }) => operator ?? [])),
    }
  })
}

function aboutVerifier({ verified }: Status): readonly RankedCause[] {
  if (verified?.isLate !== true) return []
  const text = 'the verifier has not finished a check for two days, so a lost event may go unnoticed'
  return [{ rank: 'verifier', mood: 'warning', text, details: [], next: { screen: '/verify' } }]
}

function countsOf(handlers: readonly HandlerStatus[]): string {
  return (['dead', 'parked', 'retrying', 'waiting'] as const)
    .map((state) => [sum(handlers.map((handler) => handler[state])), state] as const)
    .flatMap(([events, state]) => (events > 0 ? `${events.toLocaleString('en')} ${state}` : []))
    .join(', ')
}

function earliest(all: readonly { readonly since?: number }[]): Pick<RootCause, 'since'> {
  const times = all.flatMap(({ since }) => since ?? [])
  return omitUndefined({ since: times.length === 0 ? undefined : times.reduce((first, one) => Math.min(first, one)) })
}

const inBrackets = (text: string | undefined): string => (text ? ` (${text})` : '')
const openOf = ({ retrying, waiting }: HandlerStatus): number => retrying + waiting
const deadOf = ({ dead }: HandlerStatus): number => dead
const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)
