import { chance } from './chance.ts'
import { type Fault, faultOf, NO_ANSWER_MS, noAnswer, type Outage, type Role, refusal } from './faults.ts'
import type { Process } from './process.ts'
import type { Scheduler } from './scheduler.ts'
import type { Transcript } from './transcript.ts'

/** A request from a process to a simulated service. */
export type Request<Answer> = {
  readonly service: 'dynamo' | 'sqs'
  /** `dynamo`, the queue's name, or `outside` for the external service that handlers call. */
  readonly target: string
  /** The AWS operation, such as `UpdateItem`. */
  readonly op: string
  readonly input?: object
  /**
   * Summarizes the request for the transcript. If undefined, the request is logged only if it fails or gets a fault.
   */
  readonly about: (() => string) | undefined
  /** Executes the request. `partial` returns the random number that decides whether a batch entry fails. */
  readonly apply: (partial?: (part: number) => number) => Promise<Answer> | Answer
}

/**
 * Counts the `SendMessageBatch` requests of a process, and those that IAM denied. `answered` is true once SQS has
 * accepted any entry, or rejected one for its content.
 */
export type Tries = { readonly requests: number; readonly denied: number; readonly answered: boolean }

const NO_TRIES: Tries = { requests: 0, denied: 0, answered: false }

/** The wire is the simulated network between the processes and AWS. It adds latency, and injects faults and outages. */
export type Wire = {
  readonly tried: (process: Process) => Tries
  /** Returns the faults and outages that have hit a process, each as `<kind> <operation>`. */
  readonly met: (process: Process) => readonly string[]
  /** Records that a fault has hit a request of the process. */
  readonly meet: (process: Process, kind: string, op: string) => void
  /** Whether the process's latest DynamoDB request timed out, was throttled or was denied. */
  readonly isOutOfReach: (process: Process) => boolean
  readonly call: <Answer>(from: Process, request: Request<Answer>) => Promise<Answer>
  /**
   * Replaces the wire's latency and faults with `call`, which then handles all requests. The exhaustive search uses it.
   */
  readonly takeOver: (call: Wire['call']) => void
}

export type WireOptions = {
  readonly scheduler: Scheduler
  readonly seed: number
  readonly faults: readonly Fault[]
  readonly outages: () => readonly Outage[]
  /** Returns when the current phase began, in epoch milliseconds. Returns undefined while fault injection is off. */
  readonly phaseStart: () => number | undefined
  readonly transcript: Transcript
}

export type Outcome<Answer> = { readonly answer: Answer } | { readonly error: unknown }

type BatchAnswer = { readonly Successful?: readonly object[]; readonly Failed?: readonly { readonly Code?: string }[] }

/** The errors that mean that DynamoDB was unavailable to the caller, as opposed to a failed condition. */
const UNREACHED: ReadonlySet<string> = new Set([
  'TimeoutError',
  'AccessDeniedException',
  'ProvisionedThroughputExceededException',
])

/** The maximum one-way latency without a fault. Latency is random, so concurrent requests arrive in any order. */
const LATENCY_MS = 30

export function createWire({ scheduler, seed, faults, outages, phaseStart, transcript }: WireOptions): Wire {
  const counts = new Map<string, number>()
  const count = (role: Role, op: string): number => {
    const key = `${role} ${op}`
    const nth = counts.get(key) ?? 0
    counts.set(key, nth + 1)
    return nth
  }
  const tries = new Map<Process, Tries>()
  const met = new Map<Process, string[]>()
  const meet: Wire['meet'] = (process, kind, op) =>
    void met.set(process, [...(met.get(process) ?? []), `${kind} ${op}`])
  const cutOff = new Map<Process, number>()
  const outOfReach = new Set<Process>()
  const noteReach = (from: Process, outcome: Outcome<unknown>): void => {
    if ('error' in outcome && UNREACHED.has((outcome.error as Error).name)) outOfReach.add(from)
    else outOfReach.delete(from)
  }
  const noteSend = (from: Process, outcome: Outcome<unknown>): void => {
    const { requests, denied, answered } = tries.get(from) ?? NO_TRIES
    const { Successful = [], Failed = [] } = ('answer' in outcome ? outcome.answer : {}) as BatchAnswer
    const isAnswer = Successful.length > 0 || Failed.some(({ Code }) => Code === 'InvalidMessageContents')
    const isRefusal = 'error' in outcome && (outcome.error as Error).name === 'InvalidMessageContents'
    const isDenied = 'error' in outcome && (outcome.error as Error).name === 'AccessDenied'
    tries.set(from, {
      requests: requests + 1,
      denied: denied + Number(isDenied),
      answered: answered || isAnswer || isRefusal,
    })
  }
  const outageOf = (request: Request<unknown>, begun: number): Outage | undefined => {
    const second = (scheduler.now() - begun) / 1000
    return outages().find((one) => one.from <= second && second < one.from + one.seconds && hits(one, request))
  }

  let call: Wire['call'] = (from, request) =>
    new Promise((resolve, reject) => {
      const { op, service } = request
      const { role } = from
      const sentAt = scheduler.now()
      const nth = count(role, op)
      const nthOfAny = count(role, 'any')
      const begun = phaseStart()
      const fault = begun === undefined ? undefined : faultOf(faults, { role, op, nth, nthOfAny })
      if (fault !== undefined) meet(from, fault.kind, op)
      const randomAt = (part: string): number => chance(seed, role, op, nth, part)
      const delay = (part: string): number => 1 + Math.floor(randomAt(part) ** 2 * LATENCY_MS)
      const slow = (kind: Fault['kind']): number => (fault?.kind === kind ? fault.seconds * 1000 : 0)

      const deliver = (outcome: Outcome<never> | Outcome<unknown>, takesMs = 0): void => {
        const wait = Math.max(delay('back') + slow('slow-answer'), sentAt + takesMs - scheduler.now())
        scheduler.in(wait, () =>
          from.resume(() => {
            tell(outcome)
            if (op === 'SendMessageBatch') noteSend(from, outcome)
            if (service === 'dynamo') noteReach(from, outcome)
            if ('error' in outcome) reject(outcome.error)
            else resolve(outcome.answer as never)
            if (fault?.kind === 'crash-answered') scheduler.in(0, () => from.kill(`right after ${op}`))
          }),
        )
      }
      const tell = (outcome: Outcome<unknown>): void => {
        const error = 'error' in outcome ? ` ✗ ${(outcome.error as Error).name}` : ''
        const { about } = request
        const what = fault === undefined ? '' : ` [${fault.kind}]`
        if (about !== undefined || error !== '' || what !== '')
          transcript.tell(from.name, () => `${op} ${about?.() ?? ''}${what}${error}`)
      }
      const carryOut = async (partial?: (part: number) => number): Promise<Outcome<unknown>> => {
        try {
          return { answer: await request.apply(partial) }
        } catch (error) {
          return { error }
        }
      }
      const timeOut = (ms = NO_ANSWER_MS): void => deliver({ error: noAnswer() }, ms)
      const suffer = async ({ kind, takesMs }: Outage): Promise<void> => {
        meet(from, 'outage', op)
        if (kind === 'throttled' || kind === 'denied') return deliver({ error: refusal(kind, service) }, takesMs)
        if (kind === 'slow')
          return void scheduler.in((takesMs ?? 0) / 2, async () => deliver(await carryOut(), takesMs))
        if (kind === 'lost') await carryOut()
        timeOut(takesMs)
      }
      const arrive = async (): Promise<void> => {
        if ((cutOff.get(from) ?? 0) > scheduler.now()) {
          meet(from, 'cut-off', op)
          return timeOut()
        }
        const outage = begun === undefined || phaseStart() === undefined ? undefined : outageOf(request, begun)
        if (outage !== undefined) return suffer(outage)
        switch (fault?.kind) {
          case 'dropped':
            return timeOut()
          case 'throttled':
          case 'denied':
            return deliver({ error: refusal(fault.kind, service) })
          case 'lost':
            await carryOut()
            return timeOut()
          case 'cut-off':
            await carryOut()
            cutOff.set(from, scheduler.now() + fault.seconds * 1000)
            return timeOut()
          case 'retried': {
            await carryOut()
            if (randomAt('second') < 0.3) return deliver({ error: refusal('throttled', service, 2) })
            if (randomAt('second') < 0.6) return deliver({ error: refusal('denied', service, 2) })
            return deliver(await carryOut())
          }
          case 'partial':
            return deliver(await carryOut((part) => randomAt(`part ${part}`)))
          case 'crash-before':
            return from.kill(`before ${op}${request.about === undefined ? '' : ` ${request.about()}`}`)
          case 'crash-after':
            await carryOut()
            return from.kill(`after ${op}${request.about === undefined ? '' : ` ${request.about()}`} was applied`)
          case 'freeze':
            from.freeze(scheduler.now() + fault.seconds * 1000)
        }
        return deliver(await carryOut())
      }
      scheduler.in(delay('there') + slow('slow'), () => {
        if (from.isAlive() || fault?.kind !== 'crash-before') void arrive()
      })
    })
  return {
    call: (from, request) => call(from, request),
    takeOver: (other) => {
      call = other
    },
    tried: (process) => tries.get(process) ?? NO_TRIES,
    met: (process) => met.get(process) ?? [],
    meet,
    isOutOfReach: (process) => outOfReach.has(process),
  }
}

function hits({ target, op, mentions }: Outage, request: Request<unknown>): boolean {
  if (target !== request.target || (op ?? request.op) !== request.op) return false
  return mentions === undefined || JSON.stringify(request.input ?? {}).includes(mentions)
}
