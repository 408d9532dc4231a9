import { isDeepStrictEqual } from 'node:util'
import { awsError, noAnswer } from '../faults.ts'
import type { Process } from '../process.ts'
import type { Outcome } from '../wire.ts'
import {
  type AnyRequest,
  conflictOf,
  faultsOf,
  isBookkeeping,
  isWrite,
  overlap,
  placesOf,
  tokenOf,
  wouldChange,
} from './requests.ts'
import type { Act, Setting } from './scenario.ts'
import type { Course } from './schedule.ts'
import { watchState } from './state.ts'

const LATENCY_MS = 4
/** The longest freeze, and the longest delay of a request. It outlasts a lease and a visibility timeout. */
const LONGEST_MS = 240_000
/** The luck with which one entry of a batch is rejected. */
const FAILING_LUCK = 0.1

type Call = { readonly from: Process; readonly request: AnyRequest }
/** A request whose caller has stopped waiting. It may still land, or never. */
type Late = Call & { readonly until: number }
/** A request that waits for its frozen process. */
type Frozen = Late & { readonly release: () => void }

export type Director = {
  /** Whether nothing will happen until `proceed` is called. */
  readonly isAtRest: () => boolean
  readonly begin: (act: Act) => void
  /** Begins the next act, thaws a process, or lands a late request. Returns false if nothing is left. */
  readonly proceed: () => boolean
}

export type DirectorOptions = {
  /** Undefined while requests get no faults. */
  readonly course: () => Course | undefined
  /** Called before each decision. */
  readonly onState: (fingerprint: () => string) => void
}

/**
 * Carries the requests of a stage as a schedule says. Each request brings two kinds of decision: whether something else
 * happens first, and which fault it meets.
 */
export function direct(setting: Setting, { course, onState }: DirectorOptions): Director {
  const { stage } = setting
  const { scheduler, story, running } = stage
  const state = watchState(stage)
  const acts = [...setting.acts]
  const troubled = new Set<Process>()
  /** The acts and waiting requests that could have gone ahead since the tables last changed. */
  const passedOver = new Set<object>()
  for (const table of [stage.outbox, stage.ledger]) table.onChange(() => passedOver.clear())
  let late: Late[] = []
  let frozen: Frozen[] = []
  /** A request that fails whenever its process repeats it. It stands for many faults, so no other fault follows it. */
  let failing: Call | undefined
  const keepsFailing = ({ from, request }: Call): boolean =>
    failing?.from === from && isDeepStrictEqual(failing.request.input, request.input)
  let inFlight = 0
  /**
   * A process that begins or thaws goes first: for this millisecond, it has no latency, and all others wait. With
   * `isWhole`, they also wait during its backoffs, until it ends or meets a fault.
   */
  let first: { readonly process: Process; readonly at: number; readonly isWhole?: boolean } | undefined
  const staysFirst = (): boolean =>
    first?.isWhole === true && running.has(first.process) && !troubled.has(first.process)
  const goesFirst = (): Process | undefined =>
    first?.at === scheduler.now() || staysFirst() ? first?.process : undefined
  const wait = (ms: number): Promise<void> => new Promise((resolve) => void scheduler.in(ms, resolve))

  const begin = ({ name, role, run }: Act, isWhole = false): void => {
    const process = stage.spawn(role)
    first = { process, at: scheduler.now(), isWhole }
    passedOver.clear()
    story.tell(process.name, `begins: ${name}`)
    run(process)
      .catch((error) =>
        troubled.has(process) ? story.tell(process.name, String(error)) : stage.breach(`${name} threw ${error}`),
      )
      .finally(() => running.delete(process))
  }
  const thaw = (one: Frozen): void => {
    if (!frozen.includes(one)) return
    frozen = frozen.filter((other) => other !== one)
    first = { process: one.from, at: scheduler.now() }
    story.tell(one.from.name, 'thaws')
    one.from.thaw()
    one.release()
  }
  const freeze = (call: Call): Promise<void> =>
    new Promise((release) => {
      const one = { ...call, until: scheduler.now() + LONGEST_MS, release }
      frozen.push(one)
      scheduler.at(one.until, () => thaw(one))
      call.from.freeze(one.until)
    })
  const land = (one: Late): void => {
    late = late.filter((other) => other !== one)
    void carryOut(one, 'lands late')
  }
  const lose = (call: Call, fault: string): void => {
    tell(call, fault)
    if (isWrite(call.request)) late.push({ ...call, until: scheduler.now() + LONGEST_MS })
  }

  const tell = ({ from, request }: Call, remark?: string, result = (): string => ''): void => {
    if (remark === undefined && (!isWrite(request) || isBookkeeping(request))) return
    const places = (): string =>
      placesOf(request)
        .map(({ store, pk }) => story.nameOf(pk ?? store))
        .join(', ')
    const { op, about = places } = request
    story.tell(from.name, () => `${remark ? `[${remark}] ` : ''}${op} ${about()}${result()}`)
  }
  const carryOut = async (call: Call, remark?: string, luck?: (part: number) => number): Promise<Outcome<unknown>> => {
    let outcome: Outcome<unknown> | undefined
    tell(call, remark, () => rejectionsOf(outcome))
    try {
      outcome = { answer: await call.request.apply(luck) }
      // DynamoDB applies the transactions of one token only once.
      const token = tokenOf(call.request)
      if (token !== undefined) late = late.filter(({ request }) => tokenOf(request) !== token)
    } catch (error) {
      if (error instanceof TypeError) stage.breach(`a rule or a fake threw ${error}`)
      outcome = { error }
    }
    return outcome
  }

  const reportState = (position: unknown): void => {
    late = late.filter(({ until }) => until > scheduler.now())
    const held = (calls: readonly Late[]) => calls.map(({ from, request }) => [from.name, request.input])
    onState(() =>
      state.fingerprint([
        position,
        goesFirst()?.name,
        staysFirst(),
        acts.length,
        held(late),
        held(frozen),
        failing?.from.name,
        setting.memory(),
      ]),
    )
  }
  /** Lets the schedule put one thing before this request, or before the end. Returns whether it did. */
  const interpose = (next?: Call): boolean => {
    const touches = ({ request }: Call): boolean => next === undefined || overlap(request, next.request)
    // A read cannot freeze, so only `whole-act` puts a call with retries between a rejection and the read that follows.
    const beginnings =
      next?.from.role === 'writer' && !isWrite(next.request) && acts[0]?.role === 'writer'
        ? ['act', 'whole-act']
        : ['act']
    const moves = [
      ...acts.slice(0, 1).flatMap((act) =>
        beginnings.map((name) => ({
          name,
          subject: act,
          make: () => begin(acts.shift() as Act, name === 'whole-act'),
        })),
      ),
      ...frozen.filter(touches).map((one, n) => ({ name: `thaw-${n}`, subject: one, make: () => thaw(one) })),
      ...late.filter(touches).map((one, n) => ({ name: `land-${n}`, subject: one, make: () => land(one) })),
    ]
    const changes = ({ request }: Call): boolean => isWrite(request) && wouldChange(stage.dynamo, request)
    const isWorthTrying = (subject: object): boolean => {
      if (late.some((one) => one === subject && !changes(one))) return false
      // Consumers and commands read a lot. Only the start and the end of a series of their reads are tried.
      if (next === undefined || !['consumer', 'operator'].includes(next.from.role)) return true
      return !passedOver.has(subject) || changes(next)
    }
    const choice = course()?.decide('timing', () =>
      moves.filter(({ subject }) => isWorthTrying(subject)).map(({ name }) => name),
    )
    for (const { subject } of moves) passedOver.add(subject)
    moves.find(({ name }) => name === choice)?.make()
    return choice !== undefined
  }

  const arrive = async (call: Call, tries = 1): Promise<Outcome<unknown>> => {
    const { from, request } = call
    if (keepsFailing(call)) return { error: awsError('ServiceUnavailable') }
    do {
      while ((goesFirst() ?? from) !== from) await wait(1)
      if (isBookkeeping(request)) return carryOut(call)
      reportState([from.name, request.op, placesOf(request), tries])
    } while (interpose(call))
    const fault = course()?.decide('fault', () => (failing === undefined ? faultsOf(from, request) : []))
    if (fault === undefined) return carryOut(call)
    troubled.add(from)
    switch (fault) {
      case 'lost-request':
        lose(call, fault)
        return { error: noAnswer() }
      case 'all-tries':
        lose(call, fault)
        failing = call
        return { error: awsError('ServiceUnavailable') }
      case 'lost-response':
        await carryOut(call, fault)
        return { error: noAnswer() }
      case 'sdk-retry': {
        lose(call, fault)
        const outcome = await arrive(call, tries + 1)
        const error = 'error' in outcome && (outcome.error as { $metadata?: object })
        if (error) error.$metadata = { ...error.$metadata, attempts: tries + 1 }
        return outcome
      }
      case 'conflict':
        tell(call, fault)
        return { error: conflictOf(request) }
      case 'crash-before':
      case 'crash-after':
        await (fault === 'crash-after' ? carryOut : tell)(call, fault)
        from.kill('crashes')
        return { error: noAnswer() }
      case 'freeze':
        state.note(from, fault)
        await freeze(call)
        return carryOut(call, 'sent before the freeze')
      default:
        return carryOut(call, fault, (part) => (fault === `failed-entry-${part}` ? FAILING_LUCK : 1))
    }
  }

  stage.wire.takeOver(async (from, request) => {
    const travel = (): Promise<void> => wait(goesFirst() === from ? 0 : LATENCY_MS)
    inFlight += 1
    state.note(from, request.op)
    await travel()
    const outcome = await arrive({ from, request })
    state.note(from, outcome)
    await travel()
    inFlight -= 1
    await new Promise<void>(from.resume)
    if ('error' in outcome) throw outcome.error
    return outcome.answer as never
  })

  return {
    begin,
    isAtRest: () =>
      inFlight === frozen.length &&
      [...running].every((process) => process.isFrozen() || setting.isResident?.(process)) &&
      !setting.hasWork(),
    proceed: () => {
      reportState('at rest')
      if (acts.length > 0) begin(acts.shift() as Act)
      else if (frozen[0] !== undefined) thaw(frozen[0])
      else return interpose()
      return true
    },
  }
}

function rejectionsOf(outcome: Outcome<unknown> | undefined): string {
  if (outcome === undefined) return ''
  if ('error' in outcome) return ` ✗ ${(outcome.error as Error).name}`
  const { Responses } = outcome.answer as { Responses?: readonly { Error?: { Code: string } }[] }
  const codes = Array.isArray(Responses) ? Responses.map((response) => response.Error?.Code ?? 'ok') : []
  return codes.every((code) => code === 'ok') ? '' : ` ✗ ${codes.join(', ')}`
}
