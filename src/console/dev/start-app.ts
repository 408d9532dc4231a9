import type { ChildProcess, SpawnOptions } from 'node:child_process'
import { existsSync } from 'node:fs'
import { spawn } from 'cross-spawn'
import type { Clock } from '../../base/clock.ts'
import { findDescendants } from '../../base/descendants.ts'

/** The signals that stop the app, each with its time to exit in ms. An interactive shell ignores SIGTERM. */
const ENDING = [
  ['SIGTERM', 2000],
  ['SIGHUP', 4000],
  ['SIGKILL', 1000],
] as const
const POLL_MS = 100
/** Commands of cmd.exe that have no program file. */
const BUILT_IN = /^(call|cd|copy|del|dir|echo|for|if|mkdir|pushd|set|start|type)$/i
/** On Windows, the path of a program may leave out its extension. */
const ENDINGS: readonly string[] = ['', '.exe', '.cmd', '.bat']

/**
 * Starts the user's app (the command after `dev … --`) as a child process. Returns a function that stops it and the
 * processes that it has started, and waits for their exit.
 */
export function startApp(
  [file = '', ...args]: readonly string[],
  env: Record<string, string>,
  clock: Clock,
  print: (text: string) => void,
): () => Promise<void> {
  const ended = new AbortController()
  const end = (what: string): void => {
    ended.abort()
    print(`${file} ${what}. Your handlers still run. Press Ctrl-C to stop them.\n`)
  }

  const options: SpawnOptions = { env: { ...process.env, ...env }, stdio: 'inherit' }
  let app: ChildProcess
  try {
    app = isShellLine(file, args)
      ? spawn([file, ...args].join(' '), { ...options, shell: true })
      : spawn(file, args, options)
  } catch (error) {
    end(`did not start: ${(error as Error).message}`)
    return async () => {}
  }
  app.on('error', ({ message }) => end(`did not start: ${message}`)).on('exit', () => end('has ended'))

  return async () => {
    if (ended.signal.aborted) return

    const descendants = findDescendants(app)
    for (const [signal, ms] of ENDING) {
      const until = clock.now() + ms
      descendants.kill(signal)
      app.kill(signal)

      await clock.sleep(ms, ended.signal).catch(() => {})
      while (ended.signal.aborted && clock.now() < until) {
        if (descendants.haveEnded()) return
        await clock.sleep(POLL_MS)
      }
    }
  }
}

/** Whether the user typed a line for the shell, such as `-- "npm start"`, instead of a program and its arguments. */
function isShellLine(file: string, args: readonly string[]): boolean {
  const hasWords = /[\s"%&|]/.test(file) && !ENDINGS.some((ending) => existsSync(file + ending))
  if (process.platform !== 'win32') return hasWords && args.length === 0
  return hasWords || BUILT_IN.test(file) || args.some((arg) => arg === '&&' || arg === '||')
}
