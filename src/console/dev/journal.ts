import { omitUndefined } from '../../base/members.ts'
import { readJson } from '../../event/read-json.ts'
import { RESULT_LOGS } from '../../handler/result/result-logs.ts'
import type { Committed, LocalReport, Reporter } from '../../handler/task/local-report.ts'
import { type LedgerTable, readHandlerStates } from '../../ops/local/local-ledger.ts'
import type { HandlerState } from '../../ops/planned-waits.ts'
import { stateNameOfRow } from '../../ops/planned-waits.ts'
import { readDeadLetter } from '../../ops/stored-messages/read-copy.ts'
import type { Invocation, Run } from '../../testing/lambda/function.ts'
import type { SqsEvent } from '../../testing/lambda-events.ts'
import type { HandlerRun } from '../views/api.ts'
import { describeState } from '../views/describe-state.ts'
import { withAdvice } from './error-advice.ts'
import type { Terminal } from './terminal.ts'

const MAX_REQUESTS = 2000
const MAX_OUTPUT = 50_000

/**
 * Returns true if `line` is the JSON log entry in which the default logger reports a handler's outcome for this event.
 * `dev` hides that entry, and prints a readable outcome instead.
 */
function isResult(line: string, eventId: string | undefined): boolean {
  if (eventId === undefined || !line.startsWith('{')) return false
  const json = readJson(line)
  const logged = Object(json.ok && json.value)
  // Recognize the default logger by its first four fields, so that lines from a custom logger are still printed.
  const isDefault = Object.keys(logged).slice(0, 4).join() === 'level,message,eventId,handler'
  return isDefault && logged.eventId === eventId && Object.values(RESULT_LOGS).includes(logged.message)
}

type Request = HandlerRun & {
  readonly eventId: string
  /** The SQS receipt handle. A manual retry uses the event's latest handle to make its message visible. */
  readonly receiptHandle: string
  /**
   * The fencing token and state of each of the event's ledger rows after this invocation. Later invocations compare
   * against them to see which handlers ran. Undefined while the invocation runs.
   */
  readonly rowVersions?: readonly string[]
}

export type Journal = {
  /** Wraps the consumer's Lambda handler, so that each invocation's duration and outcome are recorded. */
  readonly observe: (run: Run<SqsEvent>) => Run<SqsEvent>
  /** Records and prints what the consumer's code has written to stdout or stderr. */
  readonly addOutput: (text: string, requestId?: string) => void
  /**
   * Returns an event's invocations, newest first. Omits those in which no handler ran because the event had to wait.
   */
  readonly runs: (id: string) => readonly HandlerRun[]
  readonly receiptHandle: (id: string) => string | undefined
  /** Events whose last invocation crashed, or could not load the module. */
  readonly crashed: () => readonly string[]
}

type JournalOptions = {
  readonly onReport?: Reporter
  /** Whether another consumer on this ledger has the row's handler. Its result counts here only if it ran here. */
  readonly isShared?: (row: HandlerState) => boolean
  readonly maxRequests?: number | undefined
}

/**
 * Records what the handlers of one consumer did with each event. Each invocation has only one event, so all its output
 * belongs to that event. It keeps only the latest `maxRequests` invocations.
 */
export function createJournal(
  ledger: LedgerTable,
  terminal: Terminal,
  { onReport, isShared, maxRequests = MAX_REQUESTS }: JournalOptions = {},
): Journal {
  const requests = new Map<string, Request>()
  /** When the latest invocation that was dropped from `requests` had ended, in epoch milliseconds. */
  let droppedUntil = 0

  /** By event id, a promise that settles once the event's latest invocation has finished and been recorded. */
  const recording = new Map<string, Promise<unknown>>()

  /**
   * Finds the handlers that ran during an invocation, by returning the event's ledger rows whose fencing token or state
   * has changed.
   *
   * A row that is still `running` normally means that its handler crashed. But if the invocation returned normally
   * (`hasAnswered`), nothing crashed, so such a row is skipped. Either another invocation is running that handler, or
   * the handler's result could not be stored.
   */
  const changedRows = async (
    requestId: string,
    { eventId, at }: Request,
    hasAnswered: boolean,
  ): Promise<readonly HandlerState[]> => {
    const versionOf = (row: HandlerState): string => `${row.token} ${stateNameOfRow(row)}`
    const rows = (await readHandlerStates(ledger, eventId)).filter(
      (row) => !(hasAnswered && stateNameOfRow(row) === 'running'),
    )

    const before = requestsOf(eventId).flatMap(({ rowVersions = [] }) => rowVersions)
    change(requestId, { rowVersions: rows.map(versionOf) })
    if (before.length > 0) return rows.filter((row) => !before.includes(versionOf(row)))
    // No earlier invocation of this event is in memory to compare with, but one may have been evicted from the history.
    // So skip the ledger rows that last changed before the newest evicted invocation ended. Their results were already
    // printed.
    return rows.filter(({ changed }) => changed >= at || changed > droppedUntil)
  }

  const change = (requestId: string, changes: Partial<Request>): void => {
    const known = requests.get(requestId)
    if (known !== undefined) requests.set(requestId, { ...known, ...changes })
  }

  const requestsOf = (id: string): readonly Request[] =>
    [...requests.values()].filter(({ eventId }) => eventId === id).reverse()

  /**
   * Records invocations, one at a time per event. SQS can redeliver a message before its previous invocation has ended,
   * and the two results must not get mixed up.
   */
  const observe: Journal['observe'] = (run) => async (invocation) => {
    const [message] = invocation.event.Records
    if (message === undefined) return run(invocation)

    const { id } = readDeadLetter({ Body: message.body, MessageId: message.messageId })
    const start = (): Promise<unknown> => record(run, invocation, id, message.receiptHandle)
    const own = recording.get(id)?.then(start, start) ?? start()
    recording.set(id, own)
    return own.finally(() => recording.get(id) === own && recording.delete(id))
  }

  const record = async (
    run: Run<SqsEvent>,
    invocation: Invocation<SqsEvent>,
    eventId: string,
    receiptHandle: string,
  ): Promise<unknown> => {
    const { requestId, ended } = invocation
    const at = ledger.clock.now()
    const request: Request = { eventId, receiptHandle, at, ms: 0, output: '', handlers: [] }
    requests.set(requestId, request)

    for (const [id, oldest] of requests) {
      if (requests.size <= maxRequests) break
      droppedUntil = Math.max(droppedUntil, oldest.at + oldest.ms)
      requests.delete(id)
    }

    const commits = new Map<string, Committed>()
    const times = new Map<string, number>()
    const threw = new Set<string>()
    /** The handler that has sent a commit and is still running. */
    let committer: string | undefined
    const report = (said: LocalReport): void => {
      onReport?.(said)

      if ('sent' in said) committer = said.handler
      if ('ms' in said) committer = undefined

      // Ignore reports about other events. One invocation can run several: with `onDeadLetter: 'hold'`, it also runs
      // the events of the group that were waiting behind a dead letter.
      if ('committed' in said && said.id === eventId) commits.set(said.handler, said.committed)
      if ('threwAfterCommit' in said && said.id === eventId) threw.add(said.handler)
      if ('ms' in said && said.id === eventId) times.set(said.handler, (times.get(said.handler) ?? 0) + said.ms)
    }

    let timedOut = false
    let hasAnswered = true
    try {
      return await run({ ...invocation, report })
    } catch (error) {
      timedOut = ended.aborted
      hasAnswered = false
      change(requestId, { error: withAdvice((error as Error).message) })
      throw error
    } finally {
      const ms = ledger.clock.now() - at
      // A crashed handler cannot report its duration, so it is assigned the invocation time that no other handler
      // reported.
      const rest = Math.max(
        0,
        [...times.values()].reduce((left, used) => left - used, ms),
      )

      // To save time, the consumer marks the next handler's ledger row as running while the current handler is still
      // committing. If the process crashes at that point, the next handler has not really started, so do not report it
      // as crashed.
      const isFirstClaim = (row: HandlerState): boolean => stateNameOfRow(row) === 'running' && row.runs === 1
      const hasStarted = (row: HandlerState): boolean => !isFirstClaim(row) || row.name === (committer ?? row.name)
      const isOwn = (row: HandlerState): boolean => times.has(row.name) || !isShared?.(row)
      const rows = (await changedRows(requestId, request, hasAnswered)).filter(hasStarted).filter(isOwn)
      const handlers = rows.map((row) => {
        const result = describeState(row, { timedOut, threwAfterCommit: threw.has(row.name) })
        const failure = result.failure && withAdvice(result.failure)
        const own = (times.get(row.name) ?? 0) + (stateNameOfRow(row) === 'running' ? rest : 0)
        return { ...result, ms: Math.round(own), ...omitUndefined({ failure, committed: commits.get(row.name) }) }
      })

      change(requestId, { ms, handlers })
      for (const result of handlers) terminal.result(eventId, result.ms, result)
    }
  }

  return {
    observe,
    addOutput: (text, requestId = '') => {
      change(requestId, { output: `${requests.get(requestId)?.output}${text}`.slice(-MAX_OUTPUT) })
      const lines = text.split(/(?<=\n)/).filter((line) => !isResult(line, requests.get(requestId)?.eventId))
      if (lines.length > 0) terminal.print(lines.join(''))
    },
    runs: (id) =>
      requestsOf(id)
        .filter(({ handlers, error }) => handlers.length > 0 || error !== undefined)
        .map(({ rowVersions: _, ...run }) => run),
    receiptHandle: (id) => requestsOf(id)[0]?.receiptHandle,
    crashed: () => {
      const last = new Map([...requests.values()].map((request) => [request.eventId, request]))
      return [...last.values()].flatMap(({ eventId, error }) => (error === undefined ? [] : [eventId]))
    },
  }
}
