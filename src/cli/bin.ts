import { createInterface } from 'node:readline'
import { setFlagsFromString } from 'node:v8'
import { PACKAGE_VERSION } from '../base/version.ts'
import { runCli } from './run-cli.ts'

// Each request leaves garbage. In a long command, V8 would let it grow to several times the memory that is in use.
setFlagsFromString('--semi-space-growth-factor=1')
setFlagsFromString('--heap-growing-percent=50')

const interrupted = new AbortController()
const SIGNALS = ['SIGINT', 'SIGTERM'] as const
const interrupt = (): void => {
  // Without these listeners, the next signal stops the process at once. That is safe too.
  for (const signal of SIGNALS) process.off(signal, interrupt)
  process.stderr.write('Stopping after the current request …\n')
  interrupted.abort()
}
for (const signal of SIGNALS) process.on(signal, interrupt)
// `| head` closes the output early. That is not an error, but it must not turn a finding into a success.
process.stdout.on('error', ({ code }) => process.exit(code === 'EPIPE' ? process.exitCode : 1))

/** The terminal itself shows and edits the line, so Ctrl-C stays a signal. Without a line, the answer is empty. */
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
