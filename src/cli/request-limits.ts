import type { Agent, ClientRequest, IncomingMessage } from 'node:http'
import { repeatInBackground } from '../base/clock.ts'
import type { ResumptionStep } from '../ops/stored-messages/resumption.ts'
import {
  type Countdown,
  createCountdown,
  ENDING_MS,
  hasRunOut,
  isPastCutOff,
  newDeadline,
  noteFailure,
  noteStep,
  noteSuccess,
  requestDeadline,
} from './signal-countdown.ts'

/*
 * When does a command stop waiting for AWS? There are two independent limits. Each first fails the requests, so that
 * the command can report that in its own way, and ends the command only if it has not ended by itself.
 *
 *   limit     counts                                  requests fail                      the command is ended
 *   silence   from the first request, until the       at 45 s                            at 54 s
 *             first response ends this limit
 *   signal    from Ctrl-C or SIGTERM                  after 3 s each, and all at 8.5 s   at 9 s
 *
 * A command that has to resume held groups can get more time after a signal: see `signal-countdown.ts`.
 * Time is counted in ticks, so a suspended process does not give up when it wakes.
 */

const TICK_MS = 250
const SILENCE_MS = 45_000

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

/** Something that the command is waiting for. */
type Wait = {
  readonly kind: 'request' | 'credentials'
  /** How long after a signal the wait fails. Without a signal, it has no deadline. */
  readonly deadlineMs: number
  readonly fail: (error: Error) => void
}

type Command = {
  readonly signal: AbortSignal
  readonly countdown: Countdown
  readonly waits: Set<Wait>
  silenceLimit: 'not started' | 'counting' | 'lifted'
  silentMs: number
  /** Once this is set, no request reaches AWS. */
  isClosed: boolean
}

/** Creates the limits of one command. */
export function createRequestLimits(signal: AbortSignal): RequestLimits {
  const command: Command = {
    signal,
    countdown: createCountdown(),
    waits: new Set(),
    silenceLimit: 'not started',
    silentMs: 0,
    isClosed: false,
  }

  return {
    close: () => close(command),
    keepWaiting: () => liftSilenceLimit(command),
    follow: (step) => noteStep(command.countdown, step),
    watch: (agent) => watchAgent(command, agent),
    awaitCredentials: (loading) => awaitCredentials(command, loading),
    run: (work) => run(command, work),
  }
}

function run<Value>(command: Command, work: () => Promise<Value>): Promise<Value> {
  return new Promise((resolve, reject) => {
    let hasEnded = false
    repeatInBackground(TICK_MS, () => {
      if (hasEnded) return false
      countTick(command)
      failOverdueWaits(command)
      if (!isOutOfTime(command)) return true

      close(command)
      reject(failure('TimeoutError'))
      return false
    })

    void work()
      .then(resolve, reject)
      .finally(() => {
        hasEnded = true
      })
  })
}

function countTick(command: Command): void {
  const { waits, signal, countdown } = command
  const isAtPrompt = waits.size > 0 && [...waits].every(({ kind }) => kind === 'credentials')
  if (command.silenceLimit === 'counting' && !isAtPrompt) command.silentMs += TICK_MS
  if (signal.aborted) countdown.elapsedMs += TICK_MS
}

function failOverdueWaits(command: Command): void {
  const { waits, countdown } = command
  for (const { deadlineMs, fail } of waits)
    if (countdown.elapsedMs >= deadlineMs || isPastCutOff(countdown)) fail(failure('AbortError'))

  if (command.silentMs === SILENCE_MS) close(command)
}

function isOutOfTime({ countdown, silentMs }: Command): boolean {
  return hasRunOut(countdown) || silentMs >= SILENCE_MS + ENDING_MS
}

function close(command: Command): void {
  command.isClosed = true
  for (const { fail } of command.waits) fail(failure('TimeoutError'))
}

/** A closed command can make no more requests, so it still has to end in time. */
function liftSilenceLimit(command: Command): void {
  if (!command.isClosed) command.silenceLimit = 'lifted'
}

function awaitCredentials<Value>({ waits, countdown }: Command, loading: Promise<Value>): Promise<Value> {
  return new Promise((resolve, reject) => {
    const wait: Wait = { kind: 'credentials', deadlineMs: newDeadline(countdown), fail: reject }
    waits.add(wait)
    void loading.then(resolve, reject).finally(() => waits.delete(wait))
  })
}

/** Wraps two methods of the agent. Node calls `addRequest` for every request, but its types do not declare it. */
function watchAgent(command: Command, agent: Agent): void {
  const add = Reflect.get(agent, 'addRequest') as (...args: unknown[]) => void
  const connect = agent.createConnection.bind(agent)

  const addRequest = (request: ClientRequest, ...more: unknown[]): void => {
    watchRequest(command, request)
    // Drop the pooled connections, so that the request needs a new one, which `createConnection` refuses.
    if (command.isClosed) agent.destroy()
    add.call(agent, request, ...more)
  }
  const createConnection: Agent['createConnection'] = (target, done) =>
    command.isClosed ? void done?.(failure('TimeoutError'), undefined as never) : connect(target, done)

  Object.assign(agent, { addRequest, createConnection })
}

function watchRequest(command: Command, request: ClientRequest): void {
  const { waits, countdown } = command
  if (command.silenceLimit === 'not started') command.silenceLimit = 'counting'

  const action = request.getHeader('x-amz-target') ?? request.host
  const fail = (error: Error): void => {
    countdown.failedActions.add(action)
    request.destroy(error)
  }
  const wait: Wait = { kind: 'request', deadlineMs: requestDeadline(countdown, action), fail }
  waits.add(wait)

  request.once('close', () => waits.delete(wait))
  request.once('error', () => noteFailure(countdown))
  // A response that stalls after its headers does not count, so wait for its end.
  request.once('response', (response) => response.once('end', () => noteResponse(command, response)))

  if (isPastCutOff(countdown)) process.nextTick(fail, failure('AbortError'))
}

function noteResponse(command: Command, { statusCode }: IncomingMessage): void {
  liftSilenceLimit(command)
  if (statusCode === 200) noteSuccess(command.countdown)
  else noteFailure(command.countdown)
}

/** The SDK retries a `TimeoutError`, but not an `AbortError`. */
function failure(name: 'TimeoutError' | 'AbortError'): Error {
  return Object.assign(new Error('the command has stopped waiting for AWS'), { name })
}
