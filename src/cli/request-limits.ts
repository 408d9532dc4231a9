import type { Agent, ClientRequest, IncomingMessage } from 'node:http'
import { repeatInBackground } from '../base/clock.ts'
import type { ResumptionStep } from '../ops/stored-messages/resumption.ts'

const TICK_MS = 250
/** If AWS has not answered any request for this long, all requests fail. The command then reports that in its own way. */
const SILENCE_MS = 45_000
/** After a signal, each request gets this long. That leaves time for a last write, such as a replay's checkpoint. */
const LAST_REQUEST_MS = 3000
/** How long a command gets to end by itself, after a signal or after `SILENCE_MS`. */
const ENDING_MS = 9000
/** After a signal, all requests fail this long before the end, so that the command can still report what it has done. */
const REPORT_MS = 500
/** If held groups have to be resumed, all other work gets only this long after a signal. */
const BEFORE_RESUMING_MS = 5000
/** The resuming of held groups may continue for this long after its last progress. */
const STALLED_MS = 2 * LAST_REQUEST_MS

/** Ends a command that AWS has never answered, or that got a signal. */
export type RequestLimits = {
  /** Applies the limits to every request of an HTTP agent. */
  readonly watch: (agent: Agent) => void
  /** Waits for credentials. A prompt or a `credential_process` can take any time, so that is not AWS's silence. */
  readonly awaitCredentials: <Value>(loading: Promise<Value>) => Promise<Value>
  /** Returns the result of a command's work. Rejects if the work has not ended by itself in time. */
  readonly run: <Value>(work: () => Promise<Value>) => Promise<Value>
  /** Lets a server outlast any silence. */
  readonly keepWaiting: () => void
  /** Lets the resuming of held groups outlast the limit after a signal, while it makes progress. */
  readonly follow: (step: ResumptionStep) => void
  /** Fails all open and future requests. */
  readonly close: () => void
}

type Wait = { readonly kind: 'request' | 'credentials'; readonly since: number; readonly fail: (error: Error) => void }

/** The SDK retries a `TimeoutError`, but not an `AbortError`. */
const failure = (name: 'TimeoutError' | 'AbortError'): Error =>
  Object.assign(new Error('the command has stopped waiting for AWS'), { name })

/** Creates the limits of one command. Time is counted in ticks, so a suspended process does not give up when it wakes. */
export function createRequestLimits(signal: AbortSignal): RequestLimits {
  const waits = new Set<Wait>()
  /** The actions that have had a request cut off, such as `SendMessageBatch`. */
  const unanswered = new Set<unknown>()
  let aws: 'not asked' | 'silent' | 'awaited' = 'not asked'
  let silentMs = 0
  let stoppingMs = 0
  let isClosed = false
  /** The value of `stoppingMs` from which every request fails. */
  let cutOffMs = ENDING_MS - REPORT_MS
  /**
   * A group takes several requests, so each response counts as progress. But after a failed request, only a resumed
   * group does. Otherwise DynamoDB's responses would keep the command waiting for a silent SQS.
   */
  let resuming: 'no' | 'sound' | 'failing' = 'no'

  const allow = (ms: number): void => {
    cutOffMs = Math.max(cutOffMs, stoppingMs + ms)
  }

  const follow = (step: ResumptionStep): void => {
    resuming = step === 'held' || step === 'ended' ? 'no' : 'sound'
    cutOffMs = step === 'held' ? BEFORE_RESUMING_MS : Math.max(cutOffMs, ENDING_MS - REPORT_MS)
    if (step === 'resumed') allow(STALLED_MS)
    if (resuming === 'sound') unanswered.clear()
  }

  const noteResult = (isSuccess: boolean): void => {
    if (resuming !== 'sound') return
    if (isSuccess) allow(STALLED_MS)
    else resuming = 'failing'
  }

  const close = (): void => {
    isClosed = true
    for (const { fail } of waits) fail(failure('TimeoutError'))
  }

  /** Returns whether the command is out of time. */
  const tick = (): boolean => {
    const isAtPrompt = waits.size > 0 && [...waits].every(({ kind }) => kind === 'credentials')
    if (aws === 'silent' && !isAtPrompt) silentMs += TICK_MS
    if (signal.aborted) stoppingMs += TICK_MS

    for (const { since, fail } of waits)
      if (stoppingMs - since >= LAST_REQUEST_MS || stoppingMs >= cutOffMs) fail(failure('AbortError'))

    const isOver = stoppingMs >= Math.max(ENDING_MS, cutOffMs + REPORT_MS) || silentMs >= SILENCE_MS + ENDING_MS
    if (isOver || silentMs === SILENCE_MS) close()
    return isOver
  }

  const keepWaiting = (): void => {
    if (!isClosed) aws = 'awaited'
  }

  const begin = (kind: Wait['kind'], fail: Wait['fail'], since: number = stoppingMs): (() => void) => {
    const wait = { kind, since, fail }
    waits.add(wait)
    return () => void waits.delete(wait)
  }

  return {
    close,
    keepWaiting,
    follow,
    watch: (agent) => {
      const add = Reflect.get(agent, 'addRequest') as (...args: unknown[]) => void
      const connect = agent.createConnection.bind(agent)

      const addRequest = (request: ClientRequest, ...more: unknown[]): void => {
        if (aws === 'not asked') aws = 'silent'
        const action = request.getHeader('x-amz-target') ?? request.host
        const fail = (error: Error): void => {
          unanswered.add(action)
          request.destroy(error)
        }
        // A retry gets no new time, because three attempts to send would leave none for a replay's checkpoint.
        const end = begin('request', fail, unanswered.has(action) ? 0 : stoppingMs)

        const onAnswer = ({ statusCode }: IncomingMessage): void => {
          keepWaiting()
          noteResult(statusCode === 200)
        }
        request.once('close', end).once('error', () => noteResult(false))
        // A response that stalls after its headers is not an answer.
        request.once('response', (response: IncomingMessage) => response.once('end', () => onAnswer(response)))

        if (stoppingMs >= cutOffMs) process.nextTick(fail, failure('AbortError'))
        if (isClosed) agent.destroy()
        add.call(agent, request, ...more)
      }

      const createConnection: Agent['createConnection'] = (target, done) =>
        isClosed ? void done?.(failure('TimeoutError'), undefined as never) : connect(target, done)
      Object.assign(agent, { addRequest, createConnection })
    },
    awaitCredentials: (loading) =>
      new Promise((resolve, reject) => void loading.then(resolve, reject).finally(begin('credentials', reject))),
    run: (work) =>
      new Promise((resolve, reject) => {
        let hasEnded = false
        repeatInBackground(TICK_MS, () => {
          if (!hasEnded && tick()) {
            hasEnded = true
            reject(failure('TimeoutError'))
          }
          return !hasEnded
        })

        void work()
          .then(resolve, reject)
          .finally(() => {
            hasEnded = true
          })
      }),
  }
}
