import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'

/** The repository. */
export const ROOT = join(import.meta.dirname, '../../..')

/** Between two attempts. */
const LOOK_MS = 250

type Options = { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv }

/** Runs a program, for five minutes at most. */
export async function run(program: string, args: readonly string[], { cwd = ROOT, env = process.env }: Options = {}) {
  const child = spawn(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'], timeout: 300_000 })
  const read = (output: typeof child.stdout) => output.setEncoding('utf8').toArray()
  const [out, err, [code, signal]] = await Promise.all([read(child.stdout), read(child.stderr), once(child, 'exit')])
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
  let printed = ''
  for await (const text of child.stdout.setEncoding('utf8')) {
    printed += text
    if (wanted.test(printed)) child.kill('SIGINT')
  }
  assert.match(printed, wanted)
}

/** Repeats `attempt` until it neither throws nor returns false. After the given time, throws its last error. */
export async function eventually(what: string, attempt: () => Promise<unknown>, seconds = 240): Promise<void> {
  const end = performance.now() + seconds * 1000
  for (;;) {
    let cause: unknown
    try {
      if ((await attempt()) !== false) return
    } catch (error) {
      cause = error
    }
    if (performance.now() > end) throw new Error(`Still waiting for ${what} after ${seconds} s`, { cause })
    await delay(LOOK_MS)
  }
}
