import { type ChildProcess, spawn } from 'node:child_process'
import { pathToFileURL } from 'node:url'
import { OutboxError } from '../../base/errors.ts'
import { checkOptionsLeniently } from '../../base/lenient-options.ts'
import { invalidSetting, isText } from '../../base/options.ts'
import { CONSUMER_MARK, DEV_VARIABLE } from '../../deployment/settings.ts'
import { REPORT, type Report } from '../../handler/local-report.ts'
import type { TimeScale } from '../clocks.ts'
import type { Invocation, Runner } from './function.ts'

export type ProcessFunctionOptions = {
  /** The path or `file:` URL of the module that exports the handler. */
  readonly module: URL | string
  /** The name of the export. Default: `handler`. */
  readonly export?: string
  /** Added to this process's environment. */
  readonly env?: Readonly<Record<string, string>>
  /** Arguments for `node` itself. */
  readonly nodeArgs?: readonly string[]
  /**
   * Gets the output of the handler, and the id of the latest request in its process. Default: this process prints it.
   */
  readonly onOutput?: (text: string, requestId?: string) => void
}

const OPTIONS = { module: true, export: true, env: true, nodeArgs: true, onOutput: true } satisfies Record<
  keyof ProcessFunctionOptions,
  true
>

/** A handler that runs in child processes. Use it wherever you can pass a handler. */
export type ProcessFunction = {
  /** @hidden */
  readonly createRunner: <Event>(scale: TimeScale, env: Readonly<Record<string, string>>) => Runner<Event>
  /** Kills all processes that are running an invocation, with SIGKILL. Returns their number. */
  readonly kill: () => number
  /** The ids of the processes that are running an invocation. */
  readonly running: () => readonly number[]
}

type Sandbox = {
  readonly child: ChildProcess
  /** The latest request. It stays after the response, because some output comes later. */
  requestId?: string
  /** Resolves with the reason when the process has ended. */
  readonly gone: Promise<string>
}

/**
 * Runs a handler in child processes, like Lambda. Each process runs one invocation at a time, and is used again for the
 * next one. It is killed at the timeout, or by `kill`. If a process crashes, its invocation fails, and the next one
 * gets a new process. All of them end with this process, even if it crashes.
 */
export function processFunction(options: ProcessFunctionOptions): ProcessFunction {
  checkOptionsLeniently('processFunction', options, OPTIONS)
  if (!isText(options.module) && !(options.module instanceof URL))
    throw invalidSetting('module', 'must be a path or a URL')
  const busy = new Set<Sandbox>()

  const createRunner = <Event>(scale: TimeScale, sourceEnv: Readonly<Record<string, string>>): Runner<Event> => {
    const idle: Sandbox[] = []
    const alive = new Set<Sandbox>()

    const take = async (): Promise<Sandbox> => {
      const warm = idle.pop()
      if (warm !== undefined) return warm
      const sandbox = startSandbox(options, { ...sourceEnv, ...options.env })
      alive.add(sandbox)
      void sandbox.gone.then(() => {
        alive.delete(sandbox)
        const at = idle.indexOf(sandbox)
        if (at >= 0) idle.splice(at, 1)
      })
      await Promise.race([loaded(sandbox), diedEarly(sandbox)])
      return sandbox
    }

    const runIn = async <Event>(sandbox: Sandbox, invocation: Invocation<Event>): Promise<unknown> => {
      busy.add(sandbox)
      sandbox.requestId = invocation.requestId
      const kill = (): boolean => sandbox.child.kill('SIGKILL')
      invocation.ended.addEventListener('abort', kill, { once: true })
      try {
        const answer = await invokeIn(sandbox, invocation, scale)
        idle.push(sandbox)
        return answer
      } finally {
        invocation.ended.removeEventListener('abort', kill)
        busy.delete(sandbox)
      }
    }

    return {
      prepare: async () => {
        const sandbox = await take()
        return (invocation) => runIn(sandbox, invocation)
      },
      stop: async () => {
        const ending = [...alive].map(({ gone }) => gone)
        for (const { child } of alive) child.kill('SIGKILL')
        await Promise.all(ending)
      },
    }
  }

  return {
    createRunner,
    kill: () => [...busy].filter(({ child }) => child.kill('SIGKILL')).length,
    running: () => [...busy].flatMap(({ child }) => (child.pid === undefined ? [] : [child.pid])),
  }
}

function startSandbox(options: ProcessFunctionOptions, env: Readonly<Record<string, string>>): Sandbox {
  const { module, export: name = 'handler', nodeArgs = [], onOutput } = options
  const output = onOutput === undefined ? 'inherit' : 'pipe'
  const url = typeof module === 'string' && !module.startsWith('file:') ? pathToFileURL(module) : module
  const child = spawn(
    process.execPath,
    [...nodeArgs, '--input-type=commonjs', '-e', PROCESS_RUNNER, String(url), name],
    {
      env: { ...process.env, AWS_LAMBDA_INITIALIZATION_TYPE: 'on-demand', ...env },
      stdio: ['ignore', output, output, 'ipc'],
    },
  )
  const gone = new Promise<string>((resolve) => {
    child.once('exit', (code, signal) => resolve(signal ?? `exit code ${code}`))
    child.once('error', (error) => resolve(error.message))
  })
  const sandbox: Sandbox = { child, gone }
  for (const stream of [child.stdout, child.stderr])
    stream?.setEncoding('utf8').on('data', (text: string) => onOutput?.(text, sandbox.requestId))
  return sandbox
}

type Answer = {
  readonly reports?: readonly Report[]
  readonly response?: unknown
  readonly error?: { readonly name: string; readonly message: string }
}

/** A process runs one invocation at a time, so the next message is its answer. */
async function invokeIn<Event>(
  { child, gone }: Sandbox,
  invocation: Invocation<Event>,
  scale: TimeScale,
): Promise<unknown> {
  const { event, functionName, requestId, deadline, report } = invocation
  const answered = new Promise<Answer>((resolve) => {
    child.once('message', (message) => resolve(message as Answer))
  })
  const died = diedEarly({ child, gone })
  child.send({ event, functionName, requestId, deadline, scale, reporting: report !== undefined }, () => {})
  const { response, error, reports = [] } = await Promise.race([answered, died])
  for (const said of reports) report?.(said)
  if (error !== undefined) throw Object.assign(new Error(error.message), { name: error.name })
  return response
}

/** Resolves when the process has tried to import the module. If that failed, the first invocation reports the error. */
function loaded({ child }: Sandbox): Promise<void> {
  return new Promise((resolve) => {
    child.once('message', () => resolve())
  })
}

async function diedEarly({ gone }: Sandbox): Promise<never> {
  const reason = await gone
  throw new OutboxError('UNAVAILABLE', `The function's process ended during the invocation: ${reason}.`, {
    details: { reason },
  })
}

/**
 * The code of a child process. It is text for `node -e`, because a bundle has no other files. The process ends when its
 * parent ends.
 */
const PROCESS_RUNNER = `
const [url, name] = process.argv.slice(1)
process.on('disconnect', () => process.exit(1))
process.on('uncaughtExceptionMonitor', () => console.error('Nothing has caught this error. Is an await missing in your handler?'))
const imported = import(url)
// Prints the stack, like Lambda's log.
imported.catch(console.error)
const loaded = imported.then((module) => {
  const handler = module[name] ?? module.default?.[name]
  if (typeof handler !== 'function')
    throw new TypeError('The module does not export a function ' + name + ', such as: export const ' + name + ' = createConsumer({ … })')
  if (process.env.${DEV_VARIABLE} && !globalThis[Symbol.for('${CONSUMER_MARK}')])
    throw new TypeError('This file creates no consumer, so its handler is not called. Name the file that calls createConsumer, and put the command that starts your app after it: npx dynamodb-outbox dev ship-order.ts -- npm start')
  return handler
})
const asJson = (_, value) => {
  if (value instanceof Set) return [...value]
  if (value instanceof Map) return Object.fromEntries(value)
  return typeof value === 'bigint' ? String(value) : value
}
const ready = () => process.send({ ready: true })
loaded.then(ready, ready)
process.on('message', async ({ event, functionName, requestId, deadline, scale, reporting }) => {
  const now = () => scale.origin + (Date.now() - scale.origin) * scale.speed
  const context = {
    functionName,
    awsRequestId: requestId,
    getRemainingTimeInMillis: () => Math.max(0, Math.floor(deadline - now())),
  }
  const reports = []
  if (reporting) context[Symbol.for('${REPORT}')] = (report) => reports.push(JSON.parse(JSON.stringify(report, asJson)))
  try {
    const handler = await loaded
    process.send({ response: await handler(event, context), reports })
  } catch (error) {
    process.send({ error: { name: error?.name ?? 'Error', message: String(error?.message ?? error) } })
  }
})
`
