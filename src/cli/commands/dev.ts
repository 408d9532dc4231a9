import { readFileSync, statSync } from 'node:fs'
import { basename, dirname, extname, resolve } from 'node:path'
import type { Command } from 'commander'
import { errorName } from '../../base/errors.ts'
import type { AppTable, AppTables } from '../../testing/dynamodb/app-tables.ts'
import { refuseAwsEndpoint } from '../../testing/dynamodb/check-endpoint.ts'
import { createCommand } from '../command.ts'
import { loadEnvFiles } from '../env-files.ts'
import { explainError } from '../explain-error.ts'
import { collect } from '../flags.ts'
import { type Io, usageError } from '../io.ts'
import { printToStderr } from '../report.ts'
import {
  addServeOptions,
  portOf,
  rethrowPortError,
  type ServeFlags,
  STATIC_FILES,
  untilInterrupted,
} from '../serve-page.ts'

type DevFlags = ServeFlags & {
  readonly table?: readonly string[]
  readonly index?: readonly string[]
  readonly localIndex?: readonly string[]
  readonly queue?: readonly string[]
  readonly envFile?: readonly string[]
}

export function devCommand(io: Io): Command {
  const about = {
    name: 'dev',
    summary: 'run your consumers on this machine, with a page in your browser',
    examples: [
      'dev ship-order.ts --table shop=pk',
      'dev pay.ts ship.ts --table shop=pk -- npm start',
      'dev ship.ts --table shop=pk --index shop/byDay=day,at:N',
      'dev ship.ts --queue jobs --env-file .env',
    ],
  }

  const dev: Command = createCommand<DevFlags>(about, io, async (options, args) => {
    // Commander removes the `--` separator, so its position has to be read from the raw arguments.
    const typed: readonly string[] = Reflect.get(dev.parent ?? dev, 'rawArgs')
    const settings = {
      ...splitArguments(args, typed),
      tables: parseTables(options),
      queues: parseQueues(options),
      envFiles: options.envFile ?? [],
      port: portOf(options),
      print: (text: string) => void process.stdout.write(text),
      isTerminal: process.stdout.isTTY,
      page: STATIC_FILES,
      explain: explainError,
      signal: io.signal,
    }

    // Load the env files before `startDev`, which replaces the AWS credentials, profile and endpoints with local ones.
    // That way, an env file cannot point the handlers at a real AWS account.
    const { warnings, origins } = loadEnvFiles(settings.envFiles, process.env)
    for (const warning of warnings) io.err(`warning: ${warning}\n`)

    const endpoint = process.env['DYNAMODB_ENDPOINT']
    const setting = `DYNAMODB_ENDPOINT from ${origins.get('DYNAMODB_ENDPOINT') ?? 'your shell'}`
    if (endpoint) refuseAwsEndpoint(setting, endpoint)

    const { startDev } = await import('../../console/dev/start-dev.ts')
    const running = await startDev(settings).catch(rethrowPortError).catch(refuseExistingTable)

    printToStderr(io, REDIRECTED)
    // An origin has no user name or password.
    const remark = `dev: DynamoDB runs at ${new URL(running.dynamoEndpoint).origin}${endpoint ? ` (${setting})` : ''}`
    return untilInterrupted(running, { io, options, path: '/', remark })
  })
    .usage('[options] <file...> [-- command...]')
    .argument('<file>', 'one or more modules. Each exports the Lambda handler of a consumer')
    .argument('[command...]', 'after --: the command that starts your app, with the same environment')
    .option('--table <name=key...>', 'a table of your app: orders=orderId, or prices=item,version:N for a number')
    .option('--index <table/name=key...>', 'a global secondary index: orders/byCustomer=customerId')
    .option('--local-index <table/name=key...>', 'a local secondary index, with its sort key: orders/byTotal=total:N')
    .option('--queue <name...>', 'a queue of your app: jobs, or jobs.fifo. JOBS_QUEUE_URL has its URL')
    .option('--env-file <file>', 'variables for your handlers and your app. Those of your shell win', collect)

  return addServeOptions(dev)
}

const REDIRECTED =
  'dev: only DynamoDB and SQS run on this machine. Clients of other services still call AWS, with dummy credentials that replace those of your shell and env files. To use real ones, pass `credentials` to that client in your code.'

/**
 * Rethrows a "table already exists" error as a usage error, so that the CLI prints its message. That message comes from
 * the test kit, and says what to do. Other errors are rethrown unchanged.
 */
function refuseExistingTable(error: Error): never {
  throw errorName(error) === 'ResourceInUseException' ? usageError(error.message) : error
}

function parseQueues({ queue = [] }: DevFlags): readonly string[] {
  if (queue.every((name) => /^([\w-]{1,80}|[\w-]{1,75}\.fifo)$/.test(name))) return [...new Set(queue)]
  throw usageError(
    '--queue must be the name of a queue, such as jobs or jobs.fifo: the last part of its URL. Name your files before it. Put -- between the queues and the command of your app.',
  )
}

const isFile = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isFile() === true

/**
 * Whether a file without a module's extension is a command. Its mode alone cannot tell: Node also imports a file without
 * an extension, and on some file systems every file is executable.
 */
function isCommandFile(path: string): boolean {
  if (/\.(exe|cmd|bat)$/i.test(path) || basename(dirname(path)) === '.bin') return true
  if ((statSync(path).mode & 0o111) === 0) return false
  if (extname(path) !== '') return true
  const start = readFileSync(path).toString('latin1', 0, 256)
  const isBinary = start.includes('\0')
  return start.startsWith('#!') ? !/^.*\b(node|nodejs|tsx|bun|deno)\b/.test(start) : isBinary
}

/**
 * Splits the arguments into consumer files and the command that starts the user's app. The command begins after `--`,
 * or at the first argument that is not a module file.
 */
export function splitArguments(
  args: readonly string[],
  typed: readonly string[],
): Record<'files' | 'command', readonly string[]> {
  const dashes = typed.indexOf('--')
  const beforeDashes = dashes < 0 ? args.length : args.length - (typed.length - dashes - 1)
  const isModule = (word: string): boolean => /\.[cm]?[jt]sx?$/.test(word)
  const isProgram = (word: string): boolean =>
    !isModule(word) || (isFile(word) && new TextDecoder().decode(readFileSync(word)).startsWith('#!'))

  const end = args.findIndex((word, n) => n > 0 && (n >= beforeDashes || isProgram(word)))
  const files = end < 0 ? args : args.slice(0, end)

  const missing = files.find((file) => !isFile(file))
  const [first = ''] = args
  // `npm run dev -- npx tsx app.ts` passes the command on without the dashes.
  const isBareCommand = dashes < 0 && args.length > 1 && first === missing && /^\w+$/.test(first)
  const mayBeConsumer = (): boolean => isModule(first) || (isFile(first) && !isCommandFile(first))
  if (isBareCommand || (beforeDashes === 0 && first !== '' && !mayBeConsumer()))
    throw usageError("The consumer's file is missing. Name it before --, as in: dev ship-order.ts -- npm start")
  if (missing !== undefined) throw usageError(`There is no file ${missing}. Name the module that exports your handler.`)

  return { files: [...new Map(files.map((file) => [resolve(file), file])).values()], command: args.slice(files.length) }
}

function checkTableOrIndexName(kind: 'table' | 'index', name: string): void {
  if (/^[\w.-]{3,255}$/.test(name)) return
  const rule =
    name.length < 3 ? 'needs at least three characters' : 'allows only letters, digits, _, . and -, up to 255,'
  throw usageError(`The ${kind} name ${JSON.stringify(name)} is not valid. DynamoDB ${rule} in a name.`)
}

function parseTables({ table = [], index = [], localIndex = [] }: DevFlags): AppTables {
  const tables = new Map<string, AppTable>()
  for (const text of table) {
    const [, name = '', keys = ''] = /^([^=]+)=([^,]+(?:,[^,]+)?)$/.exec(text) ?? []
    if (name === '')
      throw usageError(
        '--table must be name=partitionKey, or name=partitionKey,sortKey. Name your files before it. Put -- between the tables and the command of your app.',
      )
    checkTableOrIndexName('table', name)
    tables.set(name, { keys: keys.split(',') })
  }

  const addIndex = (text: string, kind: 'indexes' | 'localIndexes', rule: string): void => {
    const [, owner = '', name = '', keys = ''] = /^([\w.-]+)\/([^=]+)=([^,]+(?:,[^,]+)?)$/.exec(text) ?? []
    const known = tables.get(owner)
    if (known === undefined) throw usageError(`${rule}, for a table of --table.`)
    checkTableOrIndexName('index', name)
    tables.set(owner, { ...known, [kind]: { ...known[kind], [name]: keys.split(',') } })
  }

  for (const text of index)
    addIndex(text, 'indexes', '--index must be table/name=partitionKey, or table/name=partitionKey,sortKey')
  for (const text of localIndex) addIndex(text, 'localIndexes', '--local-index must be table/name=sortKey')

  return Object.fromEntries(tables)
}
