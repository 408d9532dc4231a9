import { getEventListeners } from 'node:events'
import { repeatInBackground } from '../base/clock.ts'

const TICK_MS = 250

/** Starts the time of one request. Call the result when the request has ended. Otherwise `expire` is called. */
export type RequestTimer = (expire: (error: Error) => void) => () => void

type Request = { readonly ticket: number; readonly expire: (error: Error) => void; waitedMs: number }

/**
 * Limits how long the requests of one client wait for an answer. Two kinds of waiting do not count:
 *
 * - Waiting in line for a socket. The time of a request starts again whenever an earlier request ends by itself.
 * - Time in which the process is busy or frozen. Time is counted in ticks, and a late tick counts as one.
 */
export function createTimeLimit(limitMs: number): RequestTimer {
  const open = new Set<Request>()
  let tickets = 0
  /** The lowest ticket that has ended since the last tick. */
  let ended = Number.POSITIVE_INFINITY
  let isTicking = false

  const tick = (): boolean => {
    for (const request of open) {
      request.waitedMs = request.ticket > ended ? TICK_MS : request.waitedMs + TICK_MS
      if (request.waitedMs <= limitMs) continue
      open.delete(request)
      request.expire(Object.assign(new Error(`no answer within ${limitMs} ms`), { name: 'TimeoutError' }))
    }
    ended = Number.POSITIVE_INFINITY
    isTicking = open.size > 0
    return isTicking
  }
  return (expire) => {
    const request = { ticket: tickets++, expire, waitedMs: 0 }
    open.add(request)
    if (!isTicking) repeatInBackground(TICK_MS, tick)
    isTicking = true
    return (): void => {
      if (open.delete(request)) ended = Math.min(ended, request.ticket)
    }
  }
}

/** For one call of a user's client, with the SDK's own retries. */
const CALL_MS = 5000

type Send = (command: unknown, options?: { readonly abortSignal?: unknown }) => Promise<unknown>

/** All users of a client stand in the same line. */
const limits = new WeakMap<object, RequestTimer>()

/** Controllers of calls that have ended in time. They are used again, because creating a signal is slow. */
const spare: AbortController[] = []

/** Old versions of the SDK never remove their listener. Such a controller is dropped, or they would pile up. */
function takeController(): AbortController {
  const used = spare.pop()
  return used !== undefined && hasNoListener(used.signal) ? used : new AbortController()
}

function hasNoListener(signal: AbortSignal): boolean {
  try {
    return getEventListeners(signal, 'abort').length === 0
  } catch {
    // Node cannot look into the signals of jsdom or of a polyfill.
    return false
  }
}

/**
 * The same client, but a call without an answer is aborted and rejects with a `TimeoutError`. By default, the SDK would
 * wait without a limit. A call that has its own signal is passed on as it is.
 */
export function withTimeLimit<Client extends { readonly send: unknown }>(client: Client): Client {
  const limit = limits.get(client) ?? createTimeLimit(CALL_MS)
  limits.set(client, limit)
  const original = client as { readonly send: Send }
  const send: Send = async (command, options) => {
    if (options?.abortSignal !== undefined) return original.send(command, options)
    const controller = takeController()
    const { promise: expired, reject } = Promise.withResolvers<never>()
    const end = limit((error) => {
      reject(error)
      controller.abort(error)
    })
    try {
      return await Promise.race([original.send(command, { ...options, abortSignal: controller.signal }), expired])
    } finally {
      end()
      if (!controller.signal.aborted) spare.push(controller)
    }
  }
  return Object.create(client, { send: { value: send } })
}
