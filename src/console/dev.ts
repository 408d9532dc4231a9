import { spawn } from 'node:child_process'
import { createRequire } from 'node:module'
import { basename, extname, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { ChangeMessageVisibilityCommand } from '@aws-sdk/client-sqs'
import { errorName } from '../errors.ts'
import type { NewEvent } from '../event/event.ts'
import { NEVER } from '../ledger/ledger-row.ts'
import { readHandlerStates } from '../ops/dynamo-ledger-rows.ts'
import { createOutbox } from '../outbox/create-outbox.ts'
import { consumerEnvironment, DEV_VARIABLE } from '../settings.ts'
import type { AppTables } from '../testing/dynamodb/app-tables.ts'
import { type LocalAws, startLocalAws } from '../testing/local-aws.ts'
import type { LocalQueueInfo } from '../testing/sqs/local-queue.ts'
import type { ConsoleOptions } from './app.ts'
import { createJournal, type Journal, reloadingFunction, withHint } from './dev-function.ts'
import { type RunningConsole, serveConsole } from './serve.ts'
import { watchSources } from './watch-sources.ts'

type DevOptions = Pick<ConsoleOptions, 'explain' | 'page'> & {
  /** The path of the module that exports `handler`. */
  readonly entry: string
  /** The tables of the app. They are created empty. */
  readonly tables: AppTables
  readonly port: number | undefined
  /** The command that starts the app. It gets the same environment as the handler. May be empty. */
  readonly command: readonly string[]
  /** Gets everything that the handler prints. */
  readonly print: (text: string) => void
}

type RunningDev = Pick<RunningConsole, 'url' | 'stop'>

/**
 * Starts DynamoDB, SQS, relay, sweeper, the module's handler and the console on this machine. Throws `ENGINE_MISSING`
 * if `dynoxide` is not installed.
 */
export async function startDev(options: DevOptions): Promise<RunningDev> {
  const { entry, tables, port, command, print, ...shown } = options
  const ending: (() => unknown)[] = []
  /** `stop` ends handlers that are running. That is not an error. */
  const printWhileRunning = (text: string): void => {
    if (ending.length > 0) print(text)
  }
  const nodeArgs = loaderOf(entry)
  const isPlainNode = nodeArgs.length === 0 && /tsx?$/.test(entry)
  const hint = isPlainNode ? 'If Node cannot load your TypeScript: npm install --save-dev tsx\n' : ''
  const aws = await startLocalAws({
    tables,
    onFunctionError: (name, error) => {
      printWhileRunning(`${name}: ${withHint(String((error as Error)?.message ?? error))}\n${hint}`)
    },
  })
  ending.push(() => aws.stop())
  const stop = async (): Promise<void> => {
    for (const end of ending.splice(0).reverse()) await end()
  }
  try {
    const name = basename(entry, extname(entry)).replace(/[^\w-]/g, '-')
    const queue = await aws.createQueue(name, { deadLetter: true })
    const env = environmentOf(aws, queue)
    const journal = createJournal(aws, printWhileRunning)
    const handler = reloadingFunction(
      {
        module: resolve(entry),
        env,
        nodeArgs,
        onOutput: (text, requestId) => {
          journal.addOutput(text, requestId)
          print(text)
        },
      },
      journal.observe,
    )
    await aws.startRelay({ queue, logger: QUIET })
    aws.startSweeper({ queue, logger: QUIET })
    // With one event in each invocation, all output belongs to that event.
    const { function: consumer } = aws.startConsumer({ queue, consumer: handler, mapping: { name, batchSize: 1 } })
    const local = { aws, queue, journal }
    // An invocation without events loads the module. So the first event is fast, and you see errors in the module at once.
    const load = (): void => void consumer.invoke({ Records: [] })
    const reload = (): void => {
      handler.reload()
      print(`${name}: the code has changed. New attempts run the new code.\n`)
      for (const id of journal.crashed()) void retry(local, id).catch(() => {})
      load()
    }
    load()
    ending.push(watchSources(process.cwd(), aws.clock, reload))
    const console = await serveConsole({ ...shown, ...consoleOf(local, entry, name) }, port)
    ending.push(console.stop)
    if (command.length > 0) ending.push(startApp(command, env, { clock: aws.clock, print: printWhileRunning }))
    return { url: console.url, stop }
  } catch (error) {
    await stop()
    throw error
  }
}

const QUIET = { info: () => {}, warn: () => {}, error: () => {} }

/** The variables that the constructs set for a consumer. If your shell has set the name of a table, that name is kept. */
function environmentOf(
  { env, outboxTable, ledgerTable }: LocalAws,
  { url, deadLetterUrl = '' }: LocalQueueInfo,
): Record<string, string> {
  const isSet = (variable: string): boolean => variable.endsWith('_TABLE') && process.env[variable] !== undefined
  return {
    ...Object.fromEntries(Object.entries(env).filter(([variable]) => !isSet(variable))),
    ...consumerEnvironment({ ledgerTable, queueUrl: url, deadLetterQueueUrl: deadLetterUrl, outboxTable }),
    [DEV_VARIABLE]: 'yes',
  }
}

/** Node runs simple TypeScript by itself. If the project has `tsx`, it runs the rest. */
function loaderOf(entry: string): readonly string[] {
  try {
    return ['--import', pathToFileURL(createRequire(resolve(entry)).resolve('tsx')).href]
  } catch {
    return []
  }
}

/** Time for an app to end by itself, in ms. */
const ENDING_MS = 2000

/** Returns the function that stops the app. */
function startApp(
  [file = '', ...args]: readonly string[],
  env: Record<string, string>,
  { clock, print }: Pick<LocalAws, 'clock'> & Pick<DevOptions, 'print'>,
): () => void {
  const ended = new AbortController()
  const end = (what: string): void => {
    ended.abort()
    print(`${file} ${what}. Your handlers still run. Press Ctrl-C to stop them.\n`)
  }
  const app = spawn(file, args, {
    env: { ...process.env, ...env },
    stdio: 'inherit',
    // On Windows, npm is a script, and only a shell can run it.
    shell: process.platform === 'win32',
  })
    .on('error', ({ message }) => end(`did not start: ${message}`))
    .on('exit', () => end('has ended'))
  return () => {
    app.kill()
    // A shell ignores the first signal.
    void clock.sleep(ENDING_MS, ended.signal).then(
      () => app.kill('SIGHUP'),
      () => {},
    )
  }
}

type Local = { readonly aws: LocalAws; readonly queue: LocalQueueInfo; readonly journal: Journal }

function consoleOf(local: Local, title: string, name: string): Pick<ConsoleOptions, 'about' | 'system' | 'dev'> {
  const { dynamo, sqs, clock, outboxTable, ledgerTable } = local.aws
  const { url: queueUrl, deadLetterUrl: deadLetterQueueUrl = '' } = local.queue
  const outbox = createOutbox({ client: dynamo, tableName: outboxTable })
  return {
    about: { mode: 'dev', title, options: '' },
    system: { dynamo, sqs, clock, outboxTable, consumers: [{ name, ledgerTable, queueUrl, deadLetterQueueUrl }] },
    dev: {
      runs: local.journal.runs,
      send: async (event: NewEvent) => void (await outbox.transact({ events: [event] })),
      retry: (id) => retry(local, id),
    },
  }
}

/** Makes the failed handlers of an event due now, then makes its message visible. */
async function retry({ aws, queue, journal }: Local, id: string): Promise<void> {
  const { dynamo, sqs, clock, ledgerTable: TableName } = aws
  const states = await readHandlerStates({ dynamo, tableName: TableName }, id)
  for (const { name } of states.filter(({ status, due }) => status === 'failed' && due !== NEVER))
    await dynamo
      .send(
        new UpdateItemCommand({
          TableName,
          Key: { pk: { S: id }, sk: { S: name } },
          UpdateExpression: 'SET #due = :now',
          ConditionExpression: '#status = :failed',
          ExpressionAttributeNames: { '#due': 'due', '#status': 'status' },
          ExpressionAttributeValues: { ':now': { N: String(clock.now()) }, ':failed': { S: 'failed' } },
        }),
      )
      .catch(ignoreRunning)
  const ReceiptHandle = journal.receiptHandle(id)
  if (ReceiptHandle === undefined) return
  await sqs.send(new ChangeMessageVisibilityCommand({ QueueUrl: queue.url, ReceiptHandle, VisibilityTimeout: 0 }))
}

/** The condition fails if the handler is already running again. */
function ignoreRunning(error: unknown): void {
  if (errorName(error) !== 'ConditionalCheckFailedException') throw error
}
