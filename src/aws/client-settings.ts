import type { ClientRequest, Agent as HttpAgent } from 'node:http'
import { type AgentOptions, Agent as HttpsAgent } from 'node:https'
import type { Socket } from 'node:net'
import { systemClock } from '../base/clock.ts'
import { sdkDefaults } from './sdk-defaults.ts'
import { createTimeLimit } from './time-limit.ts'

/**
 * The timeout of one HTTP request. Two attempts fit within the 5 s that the relay and the sweeper allow for an AWS
 * call.
 */
const REQUEST_MS = 2000
/**
 * The timeout of a request for credentials, once one has timed out. The SDK sends these through the client's own agent,
 * and STS can take several seconds. The first has the usual timeout, so that a lost answer is retried just as soon.
 */
const SLOW_CREDENTIALS_MS = 10_000
/**
 * Connections that have been idle this long are closed instead of reused. AWS does not document when Lambda drops an
 * idle connection, and reconnecting is cheaper than waiting for a request to time out.
 */
const IDLE_MS = 30_000
/** The same connection pool settings as in the AWS SDK's default HTTP agents. */
const POOL = { keepAlive: true, maxSockets: 50 }

/**
 * The `Agent` class of `node:http`, obtained as the base class of the HTTPS agent. Importing `node:http` from an ES
 * module would also load Node's WebSocket client, which slows down a cold start.
 */
const PlainAgent: typeof HttpAgent = Object.getPrototypeOf(HttpsAgent)

/** Called for each request. The function that it returns ends the request before its timeout, by returning an error. */
export type CutOff = (request: ClientRequest) => () => Error | undefined

type ClientSettings = {
  readonly maxAttempts: number
  readonly cacheMiddleware: boolean
  readonly requestHandler: { readonly httpAgent: HttpAgent; readonly httpsAgent: HttpsAgent }
}

/**
 * Returns the settings for an HTTP/1 client of the AWS SDK. Region, credentials and endpoint come from the environment.
 * A request gets two attempts, each with a timeout of `requestMs`. The SDK's own timeouts are not used, because they
 * would include the time spent waiting for a free socket.
 */
export function clientSettings(
  requestMs: number = REQUEST_MS,
  createHttpsAgent: (pool: AgentOptions) => HttpsAgent = (pool) => new HttpsAgent(pool),
  cutOff?: CutOff,
): ClientSettings {
  return {
    ...sdkDefaults(),
    maxAttempts: 2,
    // The SDK then builds the middleware of each command once, for calls without options. So middleware must be added
    // before a client's first call.
    cacheMiddleware: true,
    requestHandler: {
      httpAgent: withSocketTimeouts(new PlainAgent(POOL), requestMs, cutOff),
      httpsAgent: withSocketTimeouts(createHttpsAgent(POOL), requestMs, cutOff),
    },
  }
}

/** The type of `Agent.addRequest`, which Node calls for each request. Node's type definitions do not declare it. */
type AddRequest = (request: ClientRequest, ...more: unknown[]) => void

/**
 * Adds a timeout to every request of an HTTP agent, and stops the agent from reusing connections that have probably
 * been dropped.
 */
function withSocketTimeouts<Agent extends HttpAgent>(agent: Agent, requestMs: number, cutOff?: CutOff): Agent {
  const limit = createTimeLimit(requestMs)
  const add = Reflect.get(agent, 'addRequest') as AddRequest

  // Record when each socket became idle, and check that before each request. A timer could not close idle sockets,
  // because timers do not run while Lambda has frozen the process.
  const freedAt = new WeakMap<Socket, number>()
  agent.on('free', (socket: Socket) => freedAt.set(socket, systemClock.now()))

  const closeIdle = (since: number): void => {
    for (const sockets of Object.values(agent.freeSockets))
      for (const socket of sockets?.filter((free) => (freedAt.get(free) ?? 0) <= since) ?? []) socket.destroy()
  }

  let credentialsMs = requestMs
  const startTimeout = (request: ClientRequest): (() => void) => {
    const isForCredentials = asksForCredentials(request)
    const expire = (error: Error): void => {
      if (isForCredentials) credentialsMs = Math.max(requestMs, SLOW_CREDENTIALS_MS)
      request.destroy(error)
    }
    return limit(expire, isForCredentials ? credentialsMs : requestMs, cutOff?.(request))
  }

  const addRequest: AddRequest = (request, ...more) => {
    closeIdle(systemClock.now() - IDLE_MS)
    request.once('close', startTimeout(request))
    // If this connection was dropped, the idle connections probably were too. Close them all, so that the retry opens a
    // new connection.
    request.once('error', () => closeIdle(Number.POSITIVE_INFINITY))
    add.call(agent, request, ...more)
  }

  return Object.assign(agent, { addRequest })
}

/** Whether a request is unsigned, like `AssumeRoleWithWebIdentity`, or is signed for STS, like `AssumeRole`. */
function asksForCredentials(request: ClientRequest): boolean {
  const signature = request.getHeader('authorization')
  return typeof signature !== 'string' || signature.includes('/sts/aws4_request')
}
