import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { spawn } from 'node:child_process'
import { addAbortListener, once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'

/** The repository. */
export const ROOT = join(import.meta.dirname, '../../..')

/** How long things may take. These values suit an emulator. */
export const pace = {
  /** A command, or a change of a stack or an index. */
  changeSeconds: 900,
  /** An event or a setting to show up. */
  waitSeconds: 240,
  /** Between two attempts. */
  lookMs: 250,
  /** A change of a queue to reach all of SQS. No state tells when it has. */
  queueSeconds: 0,
}

/** A new index can take over 25 minutes, the counts of a queue lag, and Lambda allows 15 management calls a second. */
export const AWS_PACE: typeof pace = { changeSeconds: 2700, waitSeconds: 600, lookMs: 3000, queueSeconds: 60 }

const stopping = new AsyncLocalStorage<AbortSignal>()

/** When the signal aborts, the programs and waits of `work` end, and new ones throw. */
export const untilStopped = <Result>(signal: AbortSignal, work: () => Result): Result => stopping.run(signal, work)

export const throwIfStopped = (): void => stopping.getStore()?.throwIfAborted()

type Options = { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv }

/** Runs a program, for `pace.changeSeconds` at most. */
export async function run(program: string, args: readonly string[], { cwd = ROOT, env = process.env }: Options = {}) {
  throwIfStopped()
  const stop = stopping.getStore()
  // In a process group of its own, so that a `cdk deploy` below a shell can be ended too.
  const child = spawn(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'], detached: stop !== undefined })
  const kill = (): void => {
    try {
      if (child.pid !== undefined) process.kill(stop === undefined ? child.pid : -child.pid, 'SIGTERM')
    } catch {
      // It has ended in this moment.
    }
  }
  using _timer = setTimeout(kill, pace.changeSeconds * 1000)
  using _listener = stop && addAbortListener(stop, kill)
  const read = (output: typeof child.stdout) => output.setEncoding('utf8').toArray()
  const [out, err, [code, signal]] = await Promise.all([read(child.stdout), read(child.stderr), once(child, 'exit')])
  throwIfStopped()
  return { code: code as number | null, signal, out: out.join(''), err: err.join('') }
}

/** Types commands into a shell, and returns what they printed. Throws the end of it if they fail. */
export async function type(commands: string, cwd = ROOT, env = process.env): Promise<string> {
  const { code, signal, out, err } = await run('bash', ['-c', commands], { cwd, env })
  if (code === 0) return out + err
  throw new Error(`${commands}\nended with ${signal ?? code}:\n${(out + err).slice(-6000)}`)
}

/** Types a command that runs until Ctrl-C, and presses that when it has printed `wanted`, or after two minutes. */
export async function typeUntil(command: string, wanted: RegExp, cwd: string): Promise<void> {
  const line = `exec timeout --signal INT 120 ${command} 2>&1`
  const child = spawn('bash', ['-c', line], { cwd, stdio: ['ignore', 'pipe', 'inherit'] })
  const stop = stopping.getStore()
  using _listener = stop && addAbortListener(stop, () => child.kill('SIGINT'))
  let printed = ''
  for await (const text of child.stdout.setEncoding('utf8')) {
    printed += text
    if (wanted.test(printed)) child.kill('SIGINT')
  }
  assert.match(printed, wanted)
}

/** Repeats `attempt` until it neither throws nor returns false. After the given time, throws its last error. */
export async function eventually(
  what: string,
  attempt: () => Promise<unknown>,
  seconds = pace.waitSeconds,
): Promise<void> {
  const end = performance.now() + seconds * 1000
  for (;;) {
    let cause: unknown
    try {
      if ((await attempt()) !== false) return
    } catch (error) {
      cause = error
    }
    if (performance.now() > end) throw new Error(`Still waiting for ${what} after ${seconds} s`, { cause })
    await sleep(pace.lookMs)
  }
}

/** Waits until a purge or a new setting of a queue is in effect. */
export const untilQueueHasChanged = (): Promise<void> => sleep(pace.queueSeconds * 1000)

const sleep = (ms: number): Promise<void> => delay(ms, undefined, { signal: stopping.getStore() })
