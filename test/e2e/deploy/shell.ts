import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { spawn } from 'node:child_process'
import { addAbortListener, once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { killTree, signal } from './process-tree.ts'

/** The repository. */
export const ROOT = join(import.meta.dirname, '../../..')

/** How long things may take. These values suit an emulator. */
export const pace = {
  /** A command, or a change of a stack or an index. */
  changeSeconds: 900,
  /** An event or a setting to show up. */
  waitSeconds: 240,
  /** The shortest pause between two attempts. */
  lookMs: 250,
  /** A change of a queue to reach all of SQS. No state tells when it has. */
  queueSeconds: 0,
  /** Lambda's pollers to stop, after their mapping says `Disabled`. AWS gives no upper bound. */
  pollerSeconds: 0,
}

/** A new index can take over 25 minutes, the counts of a queue lag, and Lambda allows 15 management calls a second. */
export const AWS_PACE: typeof pace = {
  changeSeconds: 2700,
  waitSeconds: 600,
  lookMs: 3000,
  queueSeconds: 60,
  pollerSeconds: 120,
}

const stopping = new AsyncLocalStorage<AbortSignal>()

/** When the signal aborts, the programs and waits of `work` end, and new ones throw. */
export const untilStopped = <Result>(signal: AbortSignal, work: () => Result): Result => stopping.run(signal, work)

export const throwIfStopped = (): void => stopping.getStore()?.throwIfAborted()

type Options = {
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
  /** Default: `pace.changeSeconds`. */
  readonly seconds?: number
  /** Gets all that the program has printed, whenever it prints. Return true to press Ctrl-C. */
  readonly interruptIf?: (printed: string) => boolean
}

type Ended = {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  readonly out: string
  readonly err: string
}

/** How much of a program's output an error shows. */
const LAST_CHARACTERS = 6000

/** Runs a program. If it exceeds its time, this kills all that it has started, and throws its output and process tree. */
export async function run(program: string, args: readonly string[], options: Options = {}): Promise<Ended> {
  const { cwd = ROOT, env = process.env, seconds = pace.changeSeconds, interruptIf } = options
  throwIfStopped()
  const stop = stopping.getStore()
  // In a process group of its own, so that a signal also reaches a `cdk deploy` below a shell.
  const detached = stop !== undefined || interruptIf !== undefined
  const child = spawn(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'], detached })
  const { pid } = child
  if (pid === undefined) throw (await once(child, 'error'))[0]
  using _listener = stop && addAbortListener(stop, () => signal(-pid, 'SIGTERM'))
  const output = { out: '', err: '' }
  let isInterrupted = false
  const collect = (name: keyof typeof output) => (text: string) => {
    output[name] += text
    if (isInterrupted || !interruptIf?.(output.out + output.err)) return
    isInterrupted = true
    // Like a terminal, this signals the whole process group.
    signal(-pid, 'SIGINT')
  }
  child.stdout.setEncoding('utf8').on('data', collect('out'))
  child.stderr.setEncoding('utf8').on('data', collect('err'))

  const timeout = Promise.withResolvers<'timeout'>()
  using _timer = setTimeout(timeout.resolve, seconds * 1000, 'timeout')
  const ended = await Promise.race([once(child, 'close'), timeout.promise])
  if (ended === 'timeout') {
    const hasExited = child.exitCode !== null || child.signalCode !== null
    const tree = killTree(pid)
    for (const stream of [child.stdout, child.stderr]) stream.destroy()
    const problem = hasExited ? 'It has exited, but another process keeps its output open.' : 'It was killed.'
    const last = (output.out + output.err).slice(-LAST_CHARACTERS)
    const command = [program, ...args].join(' ')
    throw new Error(`${command}\ntimed out after ${seconds} s. ${problem}\nLast output:\n${last}\nProcesses:\n${tree}`)
  }
  throwIfStopped()
  return { code: child.exitCode, signal: child.signalCode, ...output }
}

/** Once the package is published, the pages install it by name. A test must still get the build of this checkout. */
const BY_NAME = /\b(p?npm (?:install|i|add)(?: [@\w/.=-]+)* )dynamodb-outbox(?= |$)/gm

/** Types commands into a shell, and returns what they printed. Throws the end of it if they fail. */
export async function type(commands: string, cwd = ROOT, env = process.env): Promise<string> {
  // biome-ignore lint/suspicious/noTemplateCurlyInString: the shell expands it
  const typed = commands.replace(BY_NAME, '$1"${OUTBOX_PACKAGE:?}"')
  const { code, signal, out, err } = await run('bash', ['-c', typed], { cwd, env })
  if (code === 0) return out + err
  throw new Error(`${commands}\nended with ${signal ?? code}:\n${(out + err).slice(-LAST_CHARACTERS)}`)
}

/** Copies the files of the repository into `folder`, also those that are not committed yet. */
export async function copyRepository(folder: string): Promise<void> {
  await type(`git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t ${folder}`)
}

/** Types a command that runs until Ctrl-C, and presses that when it has printed `wanted`. */
export async function typeUntil(command: string, wanted: RegExp, cwd: string): Promise<void> {
  const { out } = await run('bash', ['-c', `exec ${command} 2>&1`], {
    cwd,
    seconds: pace.waitSeconds,
    interruptIf: (printed) => wanted.test(printed),
  })
  assert.match(out, wanted)
}

const LONGEST_PAUSE_MS = 5000

/** Repeats `attempt` until it neither throws nor returns false. After the given time, throws its last error. */
export async function eventually(
  what: string,
  attempt: () => Promise<unknown>,
  seconds = pace.waitSeconds,
): Promise<void> {
  const end = performance.now() + seconds * 1000
  for (;;) {
    const began = performance.now()
    let cause: unknown
    try {
      if ((await attempt()) !== false) return
    } catch (error) {
      cause = error
    }
    if (performance.now() > end) throw new Error(`Still waiting for ${what} after ${seconds} s`, { cause })
    // An attempt that starts the CLI takes seconds of CPU time from the emulator that it is waiting for.
    await sleep(Math.max(pace.lookMs, Math.min(2 * (performance.now() - began), LONGEST_PAUSE_MS)))
  }
}

/** Waits until a purge or a new setting of a queue is in effect. */
export const untilQueueHasChanged = (): Promise<void> => sleep(pace.queueSeconds * 1000)

export const untilPollersHaveStopped = (): Promise<void> => sleep(pace.pollerSeconds * 1000)

const sleep = (ms: number): Promise<void> => delay(ms, undefined, { signal: stopping.getStore() })
