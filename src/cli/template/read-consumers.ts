import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { statSync } from 'node:fs'
import { devNull } from 'node:os'
import { pathToFileURL } from 'node:url'
import { stripVTControlCharacters } from 'node:util'
import {
  decoratorWarnings,
  fallbackWarning,
  findWorkingLoader,
  loadAdvice,
  loadersOf,
} from '../../console/loader/loader.ts'
import {
  type ConsumerDeclaration,
  type ConsumerOutline,
  checkDeclaration,
  longestTimeLimit,
  outlineOf,
} from '../../deployment/declaration.ts'
import { DEFAULT_CLIENT } from '../../deployment/default-ledger.ts'
import { ownPartsOf } from '../../deployment/gaps.ts'
import { CONSUMER_MARK, consumerEnvironment } from '../../deployment/settings.ts'
import { REPORT_HOOK_KEY } from '../../handler/task/local-report.ts'
import { describeFailedCall } from '../../testing/lambda/ask-consumer.ts'
import { contextFields } from '../../testing/lambda/local-context.ts'
import { scriptArguments } from '../../testing/lambda/script-arguments.ts'
import { onScriptMessage, SEND_TO_PARENT } from '../../testing/lambda/script-messages.ts'
import { type Io, usageError } from '../io.ts'
import type { DeclaredConsumer } from './consumer-part.ts'

const LOAD_MS = 60_000
const MAX_STDERR_LENGTH = 10_000
/** How long to wait for the rest of the child process's stderr after the process has exited. */
const DRAIN_MS = 1000

/**
 * The script that loads the user's file in a child process. It is a string for `node -e`, because the CLI is bundled
 * into one file.
 */
const READER = `
${SEND_TO_PARENT}
const answer = (message) => sendToParent(message, () => process.exit())
const describe = (error, depth = 0) => {
  const own = typeof error === 'string' ? error : error?.message || (error instanceof Error ? error.name : require('node:util').inspect(error))
  const causes = depth < 5 ? [error?.cause ?? [], error instanceof AggregateError ? error.errors : []].flat() : []
  return [own, ...causes.map((cause) => describe(cause, depth + 1))].join('\\nCaused by: ')
}
const usesDefaultClient = (ledger) => Object.getOwnPropertyDescriptor(Object(ledger), Symbol.for('${DEFAULT_CLIENT.description}'))?.value(ledger)
const [, file, reportName] = process.argv
import(file).then(async (module) => {
  // CommonJS has its exports in \`default\`.
  const exported = new Set([...Object.values(module), ...Object.values(Object(module.default))])
  const options = [...exported].filter((one) => typeof one === 'object' && Array.isArray(one?.handlers))
  const handler = module.handler ?? module.default?.handler
  // Without the mark, this may be the handler of an API or a schedule, which would do its work if it were called.
  const createsConsumer = globalThis[Symbol.for('${CONSUMER_MARK}')] === true
  const functions = createsConsumer ? [...exported].filter((one) => typeof one === 'function').length : 0
  if (reportName && createsConsumer && options.length === 0 && typeof handler === 'function') {
    // As under dev, a consumer reports its outline when it is invoked without messages.
    let report
    const reported = new Promise((resolve) => { report = resolve })
    const context = { ...${JSON.stringify(contextFields('map', 'map'))}, getRemainingTimeInMillis: () => 30000, [Symbol.for(reportName)]: report }
    let said
    try {
      said = await Promise.race([reported, handler({ Records: [] }, context, () => {})])
    } catch (error) {
      return answer({ error: describe(error), wasCalled: true })
    }
    if (!said?.outline) return answer({ hasOwnLoop: true, functions })
    options.push(said.outline)
  }
  answer({ functions, declarations: options.map(({ name, handlers, ignore, decodeFirst, ledger, outbox }) => ({
    name, ignore, decodeFirst, ledger: usesDefaultClient(ledger) ? undefined : ledger && {}, outbox: outbox && {},
    handlers: handlers.map(Object).map(({ name, types, timeoutSeconds, emits, rateLimit }) => ({ name, types, timeoutSeconds, emits, rateLimit })),
  })) })
}).catch((error) => answer({ error: describe(error) }))
`

type Answer = {
  readonly declarations?: readonly ConsumerDeclaration[]
  readonly hasOwnLoop?: true
  /** How many functions the file exports, if it creates a consumer. */
  readonly functions?: number
  readonly error?: string
  /** Whether the file has loaded, and the error is that of its handler. */
  readonly wasCalled?: true
  readonly isKilled?: boolean
  /** The end of what the file has written to standard error. */
  readonly stderr?: string
}

/**
 * Returns the consumers whose `createConsumer` options a file exports. Throws a usage error if the file exports none,
 * or cannot be loaded.
 */
export async function readConsumers(file: string, io: Io): Promise<readonly DeclaredConsumer[]> {
  const { declarations = [] } = await read(file, io, 'options')
  return declarations.map((one) => ({ outline: outlineOf(one), timeLimit: longestTimeLimit(one), ...ownPartsOf(one) }))
}

/**
 * Returns the name, handlers and event types (the outline) of each consumer in a file. The file may export the options
 * of `createConsumer`, or only its Lambda `handler`.
 *
 * `outlines` is empty if that handler was not built with `createConsumer`, because its event types are then unknown.
 * `mayHaveMore` is true if the file exports other functions, which may be consumers too.
 */
export async function readOutlines(
  file: string,
  io: Io,
): Promise<{ readonly outlines: readonly ConsumerOutline[]; readonly mayHaveMore: boolean }> {
  const { declarations = [], functions = 0 } = await read(file, io, 'options-or-handler')
  return { outlines: declarations.map(outlineOf), mayHaveMore: functions > Math.max(1, declarations.length) }
}

type Exports = 'options' | 'options-or-handler'

async function read(file: string, io: Io, wanted: Exports): Promise<Answer> {
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
    throw usageError(`There is no file ${file}. Name the modules that export the options of your consumers.`)

  const answer = await load(file, io, wanted)
  const { declarations = [], hasOwnLoop, error, wasCalled, stderr } = answer
  if (error !== undefined) {
    const describe = wasCalled ? describeCallError : describeLoadError
    throw usageError(describe(file, error.trim(), stderr?.trim()))
  }

  if (declarations.length === 0 && !hasOwnLoop)
    throw usageError(
      `${file} does not export the options of createConsumer. Add: export const shipping = { name: 'shipping', handlers: [ship] }`,
    )
  for (const declaration of declarations) checkDeclaration(`${file}: consumer`, declaration)
  return answer
}

/** Includes multi-line errors and stderr in full, because validation libraries list missing variables there. */
function describeCause(error: string, stderr = ''): string {
  const text = stderr === '' ? error : `${error}\nIt printed:\n${stderr}`
  // Remove color codes, and convert tabs and Windows line endings. The CLI would otherwise print these control
  // characters as question marks.
  return stripVTControlCharacters(text).replaceAll('\r\n', '\n').replaceAll('\t', '  ')
}

const describeCallError = (file: string, error: string, stderr?: string): string =>
  `${file}: ${describeFailedCall(describeCause(error, stderr))}\nTo avoid this call, export the options of createConsumer.`

function describeLoadError(file: string, error: string, stderr?: string): string {
  if (/\.json$/i.test(file)) return `${file} is not a module. If it has your routes, put --routes before it.`

  const cause = describeCause(error, stderr)
  const advice = loadAdvice(file, error, [
    'If it has start-up code, set the variables that this needs, or export the options from a file of their own.',
    ...decoratorWarnings(file),
  ])
  const sentence = cause.includes('\n') ? `${cause}\n` : `${cause.replace(/\.$/, '')}. `
  return `${file} could not be loaded: ${sentence}${advice.join('\n')}`
}

/**
 * Dummy environment variables, which a consumer needs in order to start and report its handlers. They refer to no real
 * resources.
 */
const PLACEHOLDERS = {
  AWS_REGION: 'us-east-1',
  ...consumerEnvironment({
    ledgerTable: 'ledger',
    outboxTable: 'outbox',
    queueUrl: 'http://127.0.0.1:9/000000000000/queue.fifo',
    deadLetterQueueUrl: 'http://127.0.0.1:9/000000000000/dead.fifo',
  }),
}

/** Tries each loader of the file, and the first one repeatedly. If all of them fail, returns the first error. */
async function load(file: string, io: Io, wanted: Exports): Promise<Answer> {
  const loaders = loadersOf(file)
  const [loader] = loaders
  const first = await loadWith(loader, file, io.signal, wanted)
  if (first.error === undefined || first.isKilled) return first

  let answer = first
  const working = await findWorkingLoader(loaders, async (one) => {
    const next = await loadWith(one, file, io.signal, wanted)
    if (next.error === undefined) answer = next
    return next.error === undefined
  })
  if (working !== undefined && working !== loader) io.err(`warning: ${fallbackWarning(file, working)}\n`)
  return answer
}

/** Loads the user's file in a child process, so that its output and timers do not affect the CLI. */
async function loadWith(
  loader: readonly string[],
  file: string,
  signal: AbortSignal,
  wanted: Exports,
): Promise<Answer> {
  const mayInvoke = wanted === 'options-or-handler'
  const args = [pathToFileURL(file).href, ...(mayInvoke ? [REPORT_HOOK_KEY] : [])]
  const child = spawn(process.execPath, [...loader, '--no-warnings', ...scriptArguments(READER), ...args], {
    env: { ...(mayInvoke && PLACEHOLDERS), ...withoutCredentials(process.env) },
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    timeout: LOAD_MS,
    killSignal: 'SIGKILL',
    signal,
  })

  let stderr = ''
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    stderr = (stderr + text).slice(-MAX_STDERR_LENGTH)
  })
  // Close stderr shortly after the child exits. A grandchild process could otherwise keep the pipe open, and 'close'
  // would never fire.
  child.once('exit', () => AbortSignal.timeout(DRAIN_MS).addEventListener('abort', () => child.stderr?.destroy()))

  let answer: Answer | undefined
  onScriptMessage(child, (message: Answer) => {
    answer ??= message
  })

  const [code] = await once(child, 'close')
  const error = code === null ? `it took more than ${LOAD_MS / 1000} s` : `it ended with exit code ${code}`
  return { ...(answer ?? { error, isKilled: code === null }), stderr }
}

/**
 * Removes AWS credentials from the environment, so that top-level code in the user's file cannot call AWS as the person
 * who deploys.
 */
function withoutCredentials(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const kept = Object.entries(env).filter(([name]) => !name.startsWith('AWS_') || name.endsWith('_REGION'))
  const none = { AWS_CONFIG_FILE: devNull, AWS_SHARED_CREDENTIALS_FILE: devNull, AWS_EC2_METADATA_DISABLED: 'true' }
  return { ...Object.fromEntries(kept), ...none }
}
