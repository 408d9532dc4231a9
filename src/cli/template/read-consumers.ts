import { spawn } from 'node:child_process'
import { statSync } from 'node:fs'
import { devNull } from 'node:os'
import { pathToFileURL } from 'node:url'
import {
  type ConsumerDeclaration,
  type ConsumerOutline,
  checkDeclaration,
  longestTimeLimit,
  outlineOf,
} from '../../deployment/declaration.ts'
import { ownPartsOf } from '../../deployment/gaps.ts'
import { CONSUMER_MARK, consumerEnvironment } from '../../deployment/settings.ts'
import { REPORT } from '../../handler/local-report.ts'
import { loaderOf, scriptArguments } from '../../testing/lambda/loader.ts'
import { usageError } from '../io.ts'
import type { DeclaredConsumer } from './consumer-part.ts'

const LOAD_MS = 60_000

/** The code of the child process. It is text for `node -e`, because the command is one file. */
const READER = `
const answer = (message) => process.send(message, () => process.exit())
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
    const context = { awsRequestId: 'map', functionName: 'map', getRemainingTimeInMillis: () => 30000, [Symbol.for(reportName)]: report }
    const said = await Promise.race([reported, handler({ Records: [] }, context, () => {})])
    if (!said?.outline) return answer({ hasOwnLoop: true, functions })
    options.push(said.outline)
  }
  answer({ functions, declarations: options.map(({ name, handlers, ignore, decodeFirst, ledger, outbox }) => ({
    name, ignore, decodeFirst, ledger: ledger && {}, outbox: outbox && {},
    handlers: handlers.map(Object).map(({ name, types, timeoutSeconds, emits, rateLimit }) => ({ name, types, timeoutSeconds, emits, rateLimit })),
  })) })
}).catch((error) => answer({ error: String(error?.message ?? error) }))
`

type Answer = {
  readonly declarations?: readonly ConsumerDeclaration[]
  readonly hasOwnLoop?: true
  /** How many functions the file exports, if it creates a consumer. */
  readonly functions?: number
  readonly error?: string
}

/** The consumers whose options a file exports. Throws a usage error if it has none, or cannot be loaded. */
export async function readConsumers(file: string, signal: AbortSignal): Promise<readonly DeclaredConsumer[]> {
  const { declarations = [] } = await read(file, signal, 'options')
  return declarations.map((one) => ({ outline: outlineOf(one), timeLimit: longestTimeLimit(one), ...ownPartsOf(one) }))
}

/**
 * Like {@link readConsumers}, but the file may export only its Lambda `handler`, as for `dev`. No `outlines` if that is not
 * made by `createConsumer`, so that its types are not known. `mayHaveMore`: other functions of the file may be consumers too.
 */
export async function readOutlines(
  file: string,
  signal: AbortSignal,
): Promise<{ readonly outlines: readonly ConsumerOutline[]; readonly mayHaveMore: boolean }> {
  const { declarations = [], functions = 0 } = await read(file, signal, 'options-or-handler')
  return { outlines: declarations.map(outlineOf), mayHaveMore: functions > Math.max(1, declarations.length) }
}

type Exports = 'options' | 'options-or-handler'

async function read(file: string, signal: AbortSignal, wanted: Exports): Promise<Answer> {
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
    throw usageError(`There is no file ${file}. Name the modules that export the options of your consumers.`)
  const loader = loaderOf(file)
  const answer = await load(file, loader, signal, wanted)
  const { declarations = [], hasOwnLoop, error } = answer
  if (error !== undefined) {
    const install = loader.length === 0 ? ' If Node cannot load your TypeScript: npm install --save-dev tsx' : ''
    throw usageError(
      `${file} could not be loaded: ${error.replace(/\.?(\n.*)?$/s, '')}. If it has start-up code, set the variables that this needs, or export the options from a file of their own.${install}`,
    )
  }
  if (declarations.length === 0 && !hasOwnLoop)
    throw usageError(
      `${file} does not export the options of createConsumer. Add: export const shipping = { name: 'shipping', handlers: [ship] }`,
    )
  for (const declaration of declarations) checkDeclaration(`${file}: consumer`, declaration)
  return answer
}

/** A consumer reads these before it reports its outline. They lead nowhere. */
const PLACEHOLDERS = {
  AWS_REGION: 'us-east-1',
  ...consumerEnvironment({
    ledgerTable: 'ledger',
    outboxTable: 'outbox',
    queueUrl: 'http://127.0.0.1:9/000000000000/queue.fifo',
    deadLetterQueueUrl: 'http://127.0.0.1:9/000000000000/dead.fifo',
  }),
}

/** In a process of its own, so that the file's output and timers do not reach this one. */
function load(file: string, loader: readonly string[], signal: AbortSignal, wanted: Exports): Promise<Answer> {
  const mayInvoke = wanted === 'options-or-handler'
  const args = [pathToFileURL(file).href, ...(mayInvoke ? [REPORT] : [])]
  const child = spawn(process.execPath, [...loader, ...scriptArguments(READER), ...args], {
    env: { ...(mayInvoke && PLACEHOLDERS), ...withoutCredentials(process.env) },
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    timeout: LOAD_MS,
    killSignal: 'SIGKILL',
    signal,
  })
  return new Promise((resolve, reject) => {
    child.once('message', resolve).once('error', reject)
    child.once('close', (code) =>
      resolve({ error: code === null ? `it took more than ${LOAD_MS / 1000} s` : `it ended with exit code ${code}` }),
    )
  })
}

/** Start-up code in the file must not call AWS in the name of the person who deploys. */
function withoutCredentials(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const kept = Object.entries(env).filter(([name]) => !name.startsWith('AWS_') || name.endsWith('_REGION'))
  const none = { AWS_CONFIG_FILE: devNull, AWS_SHARED_CREDENTIALS_FILE: devNull, AWS_EC2_METADATA_DISABLED: 'true' }
  return { ...Object.fromEntries(kept), ...none }
}
