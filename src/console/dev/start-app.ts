import { spawn } from 'node:child_process'
import type { Clock } from '../../base/clock.ts'

/** How long the app gets to exit after SIGTERM before it is sent SIGHUP, in ms. */
const ENDING_MS = 2000

/** Starts the user's app (the command after `dev … --`) as a child process. Returns a function that stops it. */
export function startApp(
  [file = '', ...args]: readonly string[],
  env: Record<string, string>,
  clock: Clock,
  print: (text: string) => void,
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
    // Follow up with SIGHUP, because an interactive shell ignores SIGTERM.
    void clock.sleep(ENDING_MS, ended.signal).then(
      () => app.kill('SIGHUP'),
      () => {},
    )
  }
}
