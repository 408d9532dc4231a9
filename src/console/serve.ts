import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import { asFlags } from '../ops/command-line.ts'
import { type ConsoleOptions, createConsoleApp } from './app.ts'

export type RunningConsole = {
  /** Returns the URL of a console screen, with the access token after `#`. */
  readonly url: (path?: string) => string
  readonly port: number
  readonly stop: () => Promise<void>
}

/** A fixed port keeps bookmarks valid. */
const DEFAULT_PORT = 4870

/**
 * Serves the web console on 127.0.0.1 only. Without `port`, it tries 4870 and falls back to any free port. Throws
 * `EADDRINUSE` if an explicit `port` is in use.
 */
export async function serveConsole(
  options: Omit<ConsoleOptions, 'host' | 'token' | 'closed'>,
  port?: number,
): Promise<RunningConsole> {
  const server = createServer()
  const listen = async (on: number): Promise<unknown> => once(server.listen(on, '127.0.0.1'), 'listening')
  await listen(port ?? DEFAULT_PORT).catch((error: unknown) => {
    if (port !== undefined) throw error
    return listen(0)
  })

  // Compute the `Host` header that requests must have. Use `URL` for this, because it omits the default port 80, as
  // browsers do.
  const { port: ownPort } = server.address() as AddressInfo
  const { host } = new URL(`http://127.0.0.1:${ownPort}`)
  // Without `--dev`, a command that is pasted into another terminal would go to the user's AWS account.
  const about = options.dev === undefined ? options.about : { ...options.about, options: asFlags({ dev: ownPort }) }
  const token = randomBytes(24).toString('base64url')
  const closing = new AbortController()
  server.on(
    'request',
    getRequestListener(createConsoleApp({ ...options, about, host, token, closed: closing.signal }).fetch),
  )

  return {
    url: (path = '/') => `http://${host}${path}#${token}`,
    port: ownPort,
    stop: async () => {
      closing.abort()
      server.close()
      server.closeAllConnections()
    },
  }
}
