import { spawn } from 'node:child_process'
import { statSync } from 'node:fs'
import type { Command } from 'commander'
import { checkDeployment } from '../../ops/doctor/check-deployment.ts'
import { createCommand, ID_HELP, KEY_HELP, systemCommand } from '../command.ts'
import { readDeployment } from '../doctor/read-deployment.ts'
import { explainError } from '../explain-error.ts'
import { EXIT, type ExitCode, type Io, printJson, usageError } from '../io.ts'

/** The built page. The build puts it beside this command. */
const PAGE = new URL('./console/', import.meta.url)

export function consoleCommand(io: Io): Command {
  return systemCommand<ServeFlags>(
    {
      name: 'console',
      summary: 'show a deployed outbox in your browser',
      examples: ['console', 'console 3fa9c1d2', 'console shop order/17'],
    },
    io,
    async ({ system, entry, options, args }) => {
      const { serveConsole } = await import('../../console/serve.ts')
      const { outboxTable, consumer, workerSource, region } = options
      const isNamed = (outboxTable ?? consumer) !== undefined
      const shown = {
        system,
        about: {
          mode: 'console',
          title: entry.name,
          options: asOptions({
            system: isNamed ? undefined : entry.name,
            'outbox-table': outboxTable,
            consumer,
            'worker-source': workerSource,
            region,
          }),
        },
        page: PAGE,
        explain: explainError,
        findings: async () => checkDeployment(await readDeployment(system, entry)),
      } as const
      const running = await serveConsole(shown, portOf(options)).catch(refusePort)
      return untilInterrupted(running, { io, options, path: args.length === 0 ? '/' : eventPath(args) })
    },
  )
    .argument('[id or source]', ID_HELP)
    .argument('[key]', KEY_HELP)
    .option('--port <number>', PORT_HELP)
    .option('--no-open', NO_OPEN_HELP)
}

export function devCommand(io: Io): Command {
  const about = {
    name: 'dev',
    summary: 'run a handler on this machine, with a page in your browser',
    examples: ['dev ship-order.ts --table shop=pk', 'dev ship-order.ts --table shop=pk -- npm start'],
  }
  type Options = ServeFlags & { readonly table?: readonly string[] }
  return createCommand<Options>(about, io, async (options, [entry = '', ...command]) => {
    if (statSync(entry, { throwIfNoEntry: false })?.isFile() !== true)
      throw usageError(`There is no file ${entry}. Name the module that exports your handler.`)
    const { startDev } = await import('../../console/dev.ts')
    const settings = {
      entry,
      command,
      tables: Object.fromEntries((options.table ?? []).map(parseTable)),
      port: portOf(options),
      print: (text: string) => void process.stdout.write(text),
      page: PAGE,
      explain: explainError,
    }
    return untilInterrupted(await startDev(settings).catch(refusePort), { io, options, path: '/' })
  })
    .argument('<file>', 'the module that exports the Lambda handler of a consumer')
    .argument('[command...]', 'after --: the command that starts your app, with the same environment')
    .option('--table <name=key...>', 'a table of your app: orders=orderId, or orders=customerId,orderId')
    .option('--port <number>', PORT_HELP)
    .option('--no-open', NO_OPEN_HELP)
}

const PORT_HELP = 'the port on 127.0.0.1; default: 4870, or any free port'
const NO_OPEN_HELP = 'do not open a browser'

type ServeFlags = { readonly port?: string; readonly open: boolean; readonly json?: boolean }

function portOf({ port }: ServeFlags): number | undefined {
  if (port === undefined) return undefined
  if (/^\d{1,5}$/.test(port) && Number(port) < 65_536) return Number(port)
  throw usageError('--port must be a whole number from 0 to 65535.')
}

function refusePort(error: unknown): never {
  if ((error as { readonly code?: unknown })?.code !== 'EADDRINUSE') throw error
  throw usageError('This port is already in use. Use another --port, or leave it out.')
}

function parseTable(text: string): readonly [name: string, keys: readonly string[]] {
  const [, name = '', keys = ''] = /^([\w.-]{3,255})=([^,]+(?:,[^,]+)?)$/.exec(text) ?? []
  if (name === '')
    throw usageError(
      '--table must be name=partitionKey, or name=partitionKey,sortKey. Put -- between the tables and the command of your app.',
    )
  return [name, keys.split(',')]
}

function eventPath(args: readonly string[]): string {
  return `/events/${args.map(encodeURIComponent).join('/')}`
}

/** The options as text, for the commands that the page shows. */
function asOptions(values: Readonly<Record<string, string | readonly string[] | undefined>>): string {
  return Object.entries(values)
    .flatMap(([name, value]) => (value === undefined ? [] : [value].flat().map((one) => ` --${name} '${one}'`)))
    .join('')
}

type Running = { readonly url: (path?: string) => string; readonly stop: () => Promise<void> }
type Shown = { readonly io: Io; readonly options: ServeFlags; readonly path: string }

async function untilInterrupted({ url, stop }: Running, { io, options, path }: Shown): Promise<ExitCode> {
  const address = url(path)
  if (options.json) printJson(io, { url: address })
  else io.out(`${address}\nPress Ctrl-C to stop.\n`)
  if (options.open && io.isTerminal) openBrowser(address)
  if (!io.signal.aborted) await new Promise((resolve) => io.signal.addEventListener('abort', resolve, { once: true }))
  await stop()
  return EXIT.ok
}

const OPENERS: Readonly<Record<string, readonly string[]>> = {
  darwin: ['open'],
  win32: ['rundll32', 'url.dll,FileProtocolHandler'],
}

/** Does nothing if there is no browser. The address is printed too. */
function openBrowser(address: string): void {
  const [file = '', ...args] = OPENERS[process.platform] ?? ['xdg-open']
  spawn(file, [...args, address], { stdio: 'ignore', detached: true })
    .on('error', () => {})
    .unref()
}
