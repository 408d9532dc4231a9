import type { ClientRequest, IncomingMessage } from 'node:http'
import type { CutOff } from '../aws/client-settings.ts'
import { repeatInBackground } from '../base/clock.ts'
import type { ResumptionStep } from '../ops/holds/resumption.ts'

/*
 * When does a command stop waiting for AWS? The request timer of `aws/time-limit.ts` asks this about each open request.
 * Requests fail first, so that the command can report what it has done. It is ended only if it does not end by itself.
 *
 *   1. AWS has never answered: all requests fail after 45 s of waiting, and the command is ended at 54 s.
 *   2. After Ctrl-C or SIGTERM, a request gets 3 s, and its retries get none. That leaves time for a last write, such as
 *      a replay's checkpoint.
 *   3. From the cut-off, 8.5 s after the signal, all requests fail. The command is ended 0.5 s later.
 *   4. `discard` and `forget` must resume the groups that they have released. Their other work is cut off at 5 s. While
 *      the resuming makes progress, the cut-off stays 6 s ahead.
 *
 * Time is counted in ticks, so a suspended process does not give up when it wakes.
 */

const TICK_MS = 250
const SILENCE_MS = 45_000
const ENDING_MS = 9000
const LAST_REQUEST_MS = 3000
const REPORT_MS = 500
const CUT_OFF_MS = ENDING_MS - REPORT_MS
const EARLY_CUT_OFF_MS = 5000
const AFTER_PROGRESS_MS = 2 * LAST_REQUEST_MS

/** Ends a command that AWS has never answered, or that got a signal. */
export type CommandDeadline = {
  /** For the settings of each AWS client. */
  readonly cutOff: CutOff
  /** Returns the result of a command's work. Rejects if the work has not ended by itself in time. */
  readonly run: <Value>(work: () => Promise<Value>) => Promise<Value>
  /** Lets a server outlast any silence. */
  readonly keepWaiting: () => void
  /** Lets the resuming of held groups outlast the cut-off, while it makes progress. */
  readonly follow: (step: ResumptionStep) => void
  /** Fails all open and future requests. */
  readonly close: () => void
}

type Command = {
  readonly signal: AbortSignal
  openRequests: number
  /** Whether AWS has answered, or the command is a server. */
  outlastsSilence: boolean
  /** It does not count the time at a prompt or in a `credential_process`, when no request is open. */
  silentMs: number
  isClosed: boolean
  sinceSignalMs: number
  cutOffMs: number
  /** Whether a successful response counts as progress of the resuming, which takes several requests for each group. */
  countsResponses: boolean
  /** The actions of the requests that were cut off, such as `SendMessageBatch`. */
  readonly failedActions: Set<unknown>
}

export function createCommandDeadline(signal: AbortSignal): CommandDeadline {
  const command: Command = {
    signal,
    openRequests: 0,
    outlastsSilence: false,
    silentMs: 0,
    isClosed: false,
    sinceSignalMs: 0,
    cutOffMs: CUT_OFF_MS,
    countsResponses: false,
    failedActions: new Set(),
  }

  return {
    cutOff: (request) => watch(command, request),
    run: (work) => run(command, work),
    keepWaiting: () => {
      command.outlastsSilence = true
    },
    follow: (step) => follow(command, step),
    close: () => {
      command.isClosed = true
    },
  }
}

function run<Value>(command: Command, work: () => Promise<Value>): Promise<Value> {
  return new Promise((resolve, reject) => {
    let hasEnded = false
    repeatInBackground(TICK_MS, () => {
      if (hasEnded) return false
      countTick(command)
      if (!isOutOfTime(command)) return true

      command.isClosed = true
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
  const isSilent = command.openRequests > 0 && !command.outlastsSilence
  if (isSilent || command.isClosed) command.silentMs += TICK_MS
  if (command.silentMs >= SILENCE_MS) command.isClosed = true
  if (command.signal.aborted) command.sinceSignalMs += TICK_MS
}

function isOutOfTime({ silentMs, sinceSignalMs, cutOffMs }: Command): boolean {
  return silentMs >= SILENCE_MS + ENDING_MS || sinceSignalMs >= Math.max(ENDING_MS, cutOffMs + REPORT_MS)
}

function watch(command: Command, request: ClientRequest): ReturnType<CutOff> {
  command.openRequests += 1
  request.once('close', () => {
    command.openRequests -= 1
  })
  // Otherwise the responses of DynamoDB would keep the command waiting for a silent SQS.
  request.once('error', () => {
    command.countsResponses = false
  })
  // A response that stalls after its headers does not count, so wait for its end.
  request.once('response', (response) => response.once('end', () => noteResponse(command, response)))

  const action = request.getHeader('x-amz-target') ?? request.host
  const deadlineMs = command.failedActions.has(action) ? 0 : command.sinceSignalMs + LAST_REQUEST_MS
  return () => {
    if (command.isClosed) return failure('TimeoutError')
    if (command.sinceSignalMs < Math.min(deadlineMs, command.cutOffMs)) return undefined

    command.failedActions.add(action)
    return failure('AbortError')
  }
}

function noteResponse(command: Command, { statusCode }: IncomingMessage): void {
  command.outlastsSilence = true
  if (statusCode !== 200) command.countsResponses = false
  if (command.countsResponses) postpone(command, command.sinceSignalMs + AFTER_PROGRESS_MS)
}

function follow(command: Command, step: ResumptionStep): void {
  if (step === 'held') command.cutOffMs = EARLY_CUT_OFF_MS
  else postpone(command, CUT_OFF_MS)
  if (step === 'resumed') postpone(command, command.sinceSignalMs + AFTER_PROGRESS_MS)

  const isResuming = step === 'resuming' || step === 'resumed'
  command.countsResponses = isResuming
  // The next group's requests are new ones, and not retries of those that have failed.
  if (isResuming) command.failedActions.clear()
}

function postpone(command: Command, toMs: number): void {
  command.cutOffMs = Math.max(command.cutOffMs, toMs)
}

/** The SDK retries a `TimeoutError`, but not an `AbortError`. */
function failure(name: 'TimeoutError' | 'AbortError'): Error {
  return Object.assign(new Error('the command has stopped waiting for AWS'), { name })
}
