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
import { type ConsumerOutline, checkDeclaration, longestTimeLimit, outlineOf } from '../../deployment/declaration.ts'
import { ownPartsOf } from '../../deployment/gaps.ts'
import { CONSUMER_MARK, consumerEnvironment } from '../../deployment/settings.ts'
import { REPORT_HOOK_KEY } from '../../handler/task/local-report.ts'
import { describeFailedCall } from '../../testing/lambda/ask-consumer.ts'
import { contextFields } from '../../testing/lambda/local-context.ts'
import { type Io, usageError } from '../io.ts'
import type { DeclaredConsumer } from './consumer-part.ts'
import type { ReadAnswer } from './consumer-reader.ts'
import { runChild, TOOK_TOO_LONG } from './run-child.ts'

const MAX_STDERR_LENGTH = 10_000

type Answer = ReadAnswer & {
  readonly isKilled?: boolean
  /** The end of what the file has written to standard error, and to standard output if it has exited. */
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

async function loadWith(
  loader: readonly string[],
  file: string,
  signal: AbortSignal,
  wanted: Exports,
): Promise<Answer> {
  const mayInvoke = wanted === 'options-or-handler'
  const call = mayInvoke ? { context: contextFields('map', 'map'), reportKey: REPORT_HOOK_KEY } : undefined
  const request = { consumerMark: CONSUMER_MARK, call }
  const url = pathToFileURL(file).href

  let stderr = ''
  let stdout = ''
  const { answer, code, exitedAt } = await runChild('consumer-reader', request, {
    url,
    loader,
    // A file that checks whether it is the main module may need `process.argv[1]` to be a string.
    args: [url],
    env: { ...(mayInvoke && PLACEHOLDERS), ...withoutCredentials(process.env) },
    signal,
    onStdout: (text) => {
      stdout = (stdout + text).slice(-MAX_STDERR_LENGTH)
    },
    onStderr: (text) => {
      stderr = (stderr + text).slice(-MAX_STDERR_LENGTH)
    },
  })

  const error = code === null ? `it ${TOOK_TOO_LONG}` : `it ended with exit code ${code}${exitedAt}`
  // A file that exits may have printed its reason with `console.log`.
  return answer === undefined ? { error, isKilled: code === null, stderr: stdout + stderr } : { ...answer, stderr }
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
