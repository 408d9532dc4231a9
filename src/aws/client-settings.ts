import type { ClientRequest, Agent as HttpAgent } from 'node:http'
import { type AgentOptions, Agent as HttpsAgent } from 'node:https'
import type { Socket } from 'node:net'
import { systemClock } from '../base/clock.ts'
import { sdkDefaults } from './sdk-defaults.ts'
import { createTimeLimit } from './time-limit.ts'

/** Two tries fit in the 5 s that relay and sweeper allow for a call. */
const REQUEST_MS = 2000
/** AWS does not say when Lambda drops an idle connection. A new one costs less than a request without an answer. */
const IDLE_MS = 30_000
/** As in the SDK's own agents. */
const POOL = { keepAlive: true, maxSockets: 50 }

/** The agent of `node:http`. An ES module that imports it also loads a second HTTP client, which delays a cold start. */
const PlainAgent: typeof HttpAgent = Object.getPrototypeOf(HttpsAgent)

type ClientSettings = {
  readonly maxAttempts: number
  readonly requestHandler: { readonly httpAgent: HttpAgent; readonly httpsAgent: HttpsAgent }
}

/**
 * Settings for one HTTP/1 client of the AWS SDK. Region, credentials and endpoint come from the environment. A request
 * is tried twice, and each try waits `requestMs` for its answer. The SDK's own timeouts would also count the wait for a
 * socket.
 */
export function clientSettings(
  requestMs: number = REQUEST_MS,
  createHttpsAgent: (pool: AgentOptions) => HttpsAgent = (pool) => new HttpsAgent(pool),
): ClientSettings {
  return {
    ...sdkDefaults(),
    maxAttempts: 2,
    requestHandler: {
      httpAgent: withSocketTimeouts(new PlainAgent(POOL), requestMs),
      httpsAgent: withSocketTimeouts(createHttpsAgent(POOL), requestMs),
    },
  }
}

/** Node calls this method of an agent for each request. Its types do not have it. */
type AddRequest = (request: ClientRequest, ...more: unknown[]) => void

/** Gives the requests of an agent a time limit, and keeps them from connections that have probably been dropped. */
function withSocketTimeouts<Agent extends HttpAgent>(agent: Agent, requestMs: number): Agent {
  const limit = createTimeLimit(requestMs)
  const add = Reflect.get(agent, 'addRequest') as AddRequest
  // A timer could not close idle connections, because none runs while Lambda has frozen the process.
  const freedAt = new WeakMap<Socket, number>()
  agent.on('free', (socket: Socket) => freedAt.set(socket, systemClock.now()))

  const closeIdle = (since: number): void => {
    for (const socket of Object.values(agent.freeSockets).flatMap((sockets) => sockets ?? []))
      if ((freedAt.get(socket) ?? 0) <= since) socket.destroy()
  }
  const addRequest: AddRequest = (request, ...more) => {
    closeIdle(systemClock.now() - IDLE_MS)
    const end = limit((error) => request.destroy(error))
    request.once('close', end)
    // If one connection was dropped, the other idle ones were too. The retry must not take one of them.
    request.once('error', () => closeIdle(Number.POSITIVE_INFINITY))
    add.call(agent, request, ...more)
  }
  return Object.assign(agent, { addRequest })
}
