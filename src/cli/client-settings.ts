import { clientSettings } from '../aws/client-settings.ts'
import { omitUndefined } from '../base/options.ts'
import { type Credentials, createCredentials } from './credentials.ts'
import type { Io } from './io.ts'
import { createProxyAgent } from './proxy.ts'

const REQUEST_MS = 30_000

type Access = { readonly profile?: string; readonly credentials?: Credentials }
type Connections = Pick<ReturnType<typeof clientSettings>, 'requestHandler'>

/** A process runs one command, and all its clients share these. */
let command: { readonly env: Io['env']; readonly access: Access } = { env: {}, access: {} }

/** Sets the proxy and the credentials for the clients of a command. It makes no request. */
export function beginCommand(io: Io, profile: string | undefined): void {
  const credentials = createCredentials(io, profile, connections(io.env))
  command = { env: io.env, access: { credentials, ...omitUndefined({ profile }) } }
}

/**
 * For every AWS client of the command. By default, the SDK waits for an answer without a limit, and a `status` in a
 * script would hang. After three tries, the command says that AWS does not answer. The SDK's own `requestTimeout`
 * ends with the headers, so it misses an answer that stops in the middle.
 */
export function withTimeout(): Access & Connections {
  return { ...command.access, ...connections(command.env) }
}

/** Only `https:` goes through a proxy. An `http:` endpoint is an emulator. */
function connections(env: Io['env']): Connections {
  return { requestHandler: clientSettings(REQUEST_MS, (pool) => createProxyAgent(pool, env)).requestHandler }
}
