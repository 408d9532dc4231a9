import { createInterface } from 'node:readline'
import { setFlagsFromString } from 'node:v8'
import { PACKAGE_VERSION } from '../base/version.ts'
import { currentLimits } from './client-settings.ts'
import { runCli } from './run-cli.ts'

// Make V8 collect garbage sooner. With the default settings, a command that sends many requests grows its heap to
// several times the size of its live objects.
setFlagsFromString('--semi-space-growth-factor=1')
setFlagsFromString('--heap-growing-percent=50')

const interrupted = new AbortController()
const SIGNALS = ['SIGINT', 'SIGTERM'] as const
const interrupt = (): void => {
  // Remove the listeners, so that a second signal kills the process immediately. Commands are safe to kill at any
  // point.
  for (const signal of SIGNALS) process.off(signal, interrupt)
  process.stderr.write('Stopping after the current request …\n')
  interrupted.abort()
}
for (const signal of SIGNALS) process.on(signal, interrupt)
// `| head` closes stdout early, which causes EPIPE. That is not an error, so keep the exit code that the command has
// set.
process.stdout.on('error', ({ code }) => process.exit(code === 'EPIPE' ? process.exitCode : 1))

/**
 * Prompts for one line of input, and returns '' if there is none. Readline stays out of raw mode, so that Ctrl-C still
 * raises SIGINT.
 */
async function ask(question: string): Promise<string> {
  process.stderr.write(question)
  const lines = createInterface({ input: process.stdin, terminal: false, signal: interrupted.signal })
  const { value = '' } = await lines[Symbol.asyncIterator]().next()
  lines.close()
  return value
}

process.exitCode = await runCli(
  process.argv.slice(2),
  {
    out: (text) => void process.stdout.write(text),
    err: (text) => void process.stderr.write(text),
    env: process.env,
    isTerminal: process.stderr.isTTY === true,
    ...(process.stdin.isTTY && process.stderr.isTTY && { ask }),
    columns: process.stdout.columns || 80,
    signal: interrupted.signal,
  },
  PACKAGE_VERSION,
)

// Requests of a failed command may still be open, and would keep the process alive through all their retries. So exit
// explicitly, but not before a slow pipe has taken the output. A signal ends that wait.
currentLimits()?.close()
for (const signal of SIGNALS) process.off(signal, interrupt)
for (const stream of [process.stdout, process.stderr])
  if (stream.writableLength > 0) await new Promise((resolve) => stream.write('', resolve))
process.exit()
