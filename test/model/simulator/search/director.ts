import { isDeepStrictEqual } from 'node:util'
import { NO_ANSWER_MS, noAnswer } from '../faults.ts'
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
/** The maximum duration of a freeze or of a request's delay. It is longer than a lease and a visibility timeout. */
const LONGEST_MS = 240_000
/** A value for the random number of a batch entry that makes the simulated DynamoDB or SQS reject the entry. */
const FAILING_DRAW = 0.1

type Call = { readonly from: Process; readonly request: AnyRequest }
/** A write for which the caller got an error. It may still reach the service ("land") before the time `until`. */
type Late = Call & { readonly until: number }
/** A request that is held back until its frozen process resumes. */
type Frozen = Late & { readonly release: () => void }

export type Director = {
  /** Whether the simulation is idle, so that nothing will happen until `proceed` is called. */
  readonly isAtRest: () => boolean
  readonly begin: (act: Act) => void
  /**
   * Starts the next act, resumes a frozen process, or applies a delayed write. Returns false if it did none of these.
   */
  readonly proceed: () => boolean
}

export type DirectorOptions = {
  /** Returns the schedule being followed. Returns undefined while no faults are injected, as during setup. */
  readonly course: () => Course | undefined
  /** Called before each decision, with a function that hashes the simulation's current state. */
  readonly onState: (fingerprint: () => string) => void
}

/**
 * Takes over the simulator's requests, and executes them according to a schedule. For each request, the schedule
 * decides whether something else happens first, and which fault is injected.
 */
export function direct(setting: Setting, { course, onState }: DirectorOptions): Director {
  const { simulator } = setting
  const { scheduler, transcript, running } = simulator
  const state = watchState(simulator)
  const acts = [...setting.acts]
  const faulted = new Set<Process>()
  /**
   * The scenario's acts and the held-back requests that the schedule could already have run early, since a table last
   * changed or an act started. `interpose` does not offer them again within a consumer's or command's series of reads.
   */
  const passedOver = new Set<object>()
  for (const table of [simulator.outbox, simulator.ledger]) table.onChange(() => passedOver.clear())
  let late: Late[] = []
  let frozen: Frozen[] = []
  /** The request with the fault `all-tries`, whose retries all fail too. Once it is set, no other fault is injected. */
  let failing: Call | undefined
  const keepsFailing = ({ from, request }: Call): boolean =>
    failing?.from === from && isDeepStrictEqual(failing.request.input, request.input)
  let inFlight = 0
  /**
   * The process that has just started or resumed, and so has priority. During the millisecond `at`, its requests have
   * no latency, and other processes wait. With `isWhole`, it keeps priority until it ends or gets a fault.
   */
  let first: { readonly process: Process; readonly at: number; readonly isWhole?: boolean } | undefined
  const staysFirst = (): boolean => first?.isWhole === true && running.has(first.process) && !faulted.has(first.process)
  const goesFirst = (): Process | undefined =>
    first?.at === scheduler.now() || staysFirst() ? first?.process : undefined
  const wait = (ms: number): Promise<void> => new Promise((resolve) => void scheduler.in(ms, resolve))

  const begin = ({ name, role, run }: Act, isWhole = false): void => {
    const process = simulator.spawn(role)
    first = { process, at: scheduler.now(), isWhole }
    passedOver.clear()
    transcript.tell(process.name, `begins: ${name}`)
    run(process)
      .catch((error) =>
        faulted.has(process)
          ? transcript.tell(process.name, String(error))
          : simulator.violation(`${name} threw although no fault was injected into its process: ${error}`),
      )
      .finally(() => running.delete(process))
  }
  const thaw = (one: Frozen): void => {
    if (!frozen.includes(one)) return
    frozen = frozen.filter((other) => other !== one)
    first = { process: one.from, at: scheduler.now() }
    transcript.tell(one.from.name, 'thaws')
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
        .map(({ store, pk }) => transcript.nameOf(pk ?? store))
        .join(', ')
    const { op, about = places } = request
    transcript.tell(from.name, () => `${remark ? `[${remark}] ` : ''}${op} ${about()}${result()}`)
  }
  const carryOut = async (
    call: Call,
    remark?: string,
    randomAt?: (part: number) => number,
  ): Promise<Outcome<unknown>> => {
    let outcome: Outcome<unknown> | undefined
    tell(call, remark, () => rejectionsOf(outcome))
    try {
      outcome = { answer: await call.request.apply(randomAt) }
      // DynamoDB applies a `ClientRequestToken` only once, so drop the delayed copies of this transaction.
      const token = tokenOf(call.request)
      if (token !== undefined) late = late.filter(({ request }) => tokenOf(request) !== token)
    } catch (error) {
      if (error instanceof TypeError)
        simulator.violation(`bug in the test: an invariant check or a simulated service threw ${error}`)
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
  /**
   * Lets the schedule start an act, resume a frozen process or apply a delayed write before the request `next`. Without
   * `next`, that happens at the end of the run. Returns whether the schedule chose any of these.
   */
  const interpose = (next?: Call): boolean => {
    const touches = ({ request }: Call): boolean => next === undefined || overlap(request, next.request)
    // After a rejected transaction, a producer reads the table. `whole-act` runs another producer's entire call,
    // including retries, before that read. A freeze cannot produce this order, because only writes get freezes.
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
    const changes = ({ request }: Call): boolean => isWrite(request) && wouldChange(simulator.dynamo, request)
    const isWorthTrying = (subject: object): boolean => {
      if (late.some((one) => one === subject && !changes(one))) return false
      // Consumers and commands read often. To limit the search, interrupt a series of reads only at its start or end.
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

  const timeOut = (): Promise<Outcome<unknown>> => wait(NO_ANSWER_MS).then(() => ({ error: noAnswer() }))

  const arrive = async (call: Call, tries = 1): Promise<Outcome<unknown>> => {
    const { from, request } = call
    if (keepsFailing(call)) return timeOut()
    do {
      while ((goesFirst() ?? from) !== from) await wait(1)
      if (isBookkeeping(request)) return carryOut(call)
      reportState([from.name, request.op, placesOf(request), tries])
    } while (interpose(call))
    const fault = course()?.decide('fault', () => (failing === undefined ? faultsOf(from, request) : []))
    if (fault === undefined) return carryOut(call)
    faulted.add(from)
    simulator.wire.meet(from, fault, request.op)
    switch (fault) {
      case 'lost-request':
        lose(call, fault)
        return timeOut()
      case 'all-tries':
        lose(call, fault)
        failing = call
        return timeOut()
      case 'lost-response':
        await carryOut(call, fault)
        return timeOut()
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
        return carryOut(call, fault, (part) => (fault === `failed-entry-${part}` ? FAILING_DRAW : 1))
    }
  }

  simulator.wire.takeOver(async (from, request) => {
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
