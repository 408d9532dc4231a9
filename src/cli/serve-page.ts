import type { Command } from 'commander'
import open from 'open'
import { currentDeadline } from './client-settings.ts'
import { type Io, usageError } from './io.ts'
import { printReport, printToStderr, type Report, verbatim } from './report.ts'

/** The folder with the console's static files, which the build puts next to the CLI. */
export const STATIC_FILES = new URL('./console/', import.meta.url)

export function addServeOptions(command: Command): Command {
  return command
    .option('--port <number>', 'the port on 127.0.0.1; default: 4870, or any free port')
    .option('--no-open', 'do not open a browser')
}

export type ServeFlags = { readonly port?: string; readonly open: boolean; readonly json?: boolean }

export function portOf({ port }: ServeFlags): number | undefined {
  if (port === undefined) return undefined
  if (/^\d{1,5}$/.test(port) && Number(port) < 65_536) return Number(port)
  throw usageError('--port must be a whole number from 0 to 65535.')
}

export function rethrowPortError(error: unknown): never {
  if ((error as { readonly code?: unknown })?.code !== 'EADDRINUSE') throw error
  throw usageError('This port is already in use. Use another --port, or leave it out.')
}

type RunningServer = { readonly url: (path?: string) => string; readonly stop: () => Promise<void> }
type ServeContext = {
  readonly io: Io
  readonly options: ServeFlags
  readonly path: string
  /** Printed on stderr, after the URL. */
  readonly remark?: string | undefined
}

export async function untilInterrupted(
  { url, stop }: RunningServer,
  { io, options, path, remark }: ServeContext,
): Promise<Report> {
  currentDeadline()?.keepWaiting()

  const address = url(path)
  printReport(io, { json: { url: address }, text: verbatim(`${address}\nPress Ctrl-C to stop.`), ok: true }, options)
  if (remark !== undefined) printToStderr(io, verbatim(remark))
  // A failure is ignored, because the URL is also printed.
  if (options.open && io.isTerminal) open(address).catch(() => {})

  if (!io.signal.aborted) await new Promise((resolve) => io.signal.addEventListener('abort', resolve, { once: true }))
  await stop()
  return { ok: true }
}
