import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import { type ConsoleOptions, createConsoleApp } from './app.ts'

export type RunningConsole = {
  /** The address of a page, with the token after `#`. */
  readonly url: (path?: string) => string
  readonly stop: () => Promise<void>
}

/** A fixed port keeps bookmarks valid. */
const DEFAULT_PORT = 4870

/** Serves the console on 127.0.0.1 only. Throws `EADDRINUSE` if `port` is in use. Default: 4870, or any free port. */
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
  // `URL` leaves out port 80, as browsers do.
  const { host } = new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const token = randomBytes(24).toString('base64url')
  const closing = new AbortController()
  server.on('request', getRequestListener(createConsoleApp({ ...options, host, token, closed: closing.signal }).fetch))
  return {
    url: (path = '/') => `http://${host}${path}#${token}`,
    stop: async () => {
      closing.abort()
      server.close()
      server.closeAllConnections()
    },
  }
}
