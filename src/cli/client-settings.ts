import { clientSettings } from '../aws/client-settings.ts'
import { omitUndefined } from '../base/options.ts'
import { type ClockCheck, createClockCheck } from './clock-check.ts'
import { type Credentials, createCredentials } from './credentials.ts'
import type { Io } from './io.ts'
import { createProxyAgent } from './proxy.ts'

const REQUEST_MS = 30_000

type Access = { readonly profile?: string; readonly credentials?: Credentials }
type Connections = Pick<ReturnType<typeof clientSettings>, 'requestHandler'>

/**
 * The environment and credentials that all AWS clients share. Module state is enough, because a process runs only one
 * command.
 */
let command: { readonly env: Io['env']; readonly access: Access; readonly checkClock?: ClockCheck } = {
  env: {},
  access: {},
}

/** Sets the proxy and the credentials for the clients of a command. It makes no request. */
export function beginCommand(io: Io, profile: string | undefined): void {
  const checkClock = createClockCheck(io)
  const credentials = createCredentials(io, profile, connections(io.env, checkClock))
  command = { env: io.env, checkClock, access: { credentials, ...omitUndefined({ profile }) } }
}

/**
 * Returns the config for every AWS client of the CLI: credentials, proxy and a request timeout.
 *
 * The SDK has no timeout by default, so `status` could hang a script. With our timeout, the CLI reports after three
 * attempts that AWS is not responding. We do not rely on the SDK's `requestTimeout` option, because it stops counting
 * once the response headers arrive, and so misses a body that stalls.
 */
export function withTimeout(): Access & Connections {
  return { ...command.access, ...connections(command.env, command.checkClock) }
}

/**
 * Creates the SDK's request handler. Only `https:` requests use the proxy. AWS endpoints use HTTPS, so an `http:`
 * endpoint is taken to be an emulator.
 */
function connections(env: Io['env'], checkClock: ClockCheck | undefined): Connections {
  const { requestHandler } = clientSettings(REQUEST_MS, (pool) => createProxyAgent(pool, env))
  for (const agent of [requestHandler.httpAgent, requestHandler.httpsAgent]) checkClock?.(agent)
  return { requestHandler }
}
