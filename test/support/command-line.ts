import { vi } from 'vitest'
import { beginCommand } from '../../src/cli/client-settings.ts'
import { EXIT, type Io } from '../../src/cli/io.ts'
import { runCli } from '../../src/cli/run-cli.ts'
import type { OutboxSystem } from '../../src/ops/system.ts'

export type Ran = { readonly code: number; readonly out: string; readonly err: string }

/** `words` is all that a command has printed, without line breaks and the borders between cells. */
export type Typed = Ran & { readonly words: string }

export const withWords = (ran: Ran): Typed => ({ ...ran, words: (ran.out + ran.err).replace(/[\s│]+/g, ' ') })

/** For a test that calls a part of the CLI directly. Its clients would otherwise use the last command's profile, proxy and signal. */
export function resetCommand(): void {
  const io: Pick<Io, 'env' | 'signal' | 'err'> = { env: {}, signal: new AbortController().signal, err: () => {} }
  beginCommand(io as Io, undefined)
}

/** Runs the command as its own file does, without a terminal and with 80 columns. */
export async function runCommand(
  argv: readonly string[],
  env: Record<string, string> = {},
  signal?: AbortSignal,
  ask?: (question: string) => Promise<string>,
  flush?: Io['flush'],
): Promise<Ran> {
  let out = ''
  let err = ''
  const code = await runCli(
    argv,
    {
      out: (text) => {
        out += text
      },
      err: (text) => {
        err += text
      },
      env,
      isTerminal: false,
      ...(ask && { ask }),
      ...(flush && { flush }),
      columns: 80,
      signal: signal ?? new AbortController().signal,
    },
    '1.2.3',
  )
  return { code, out, err }
}

/**
 * Returns the options that name the tables and queues of a system. Sets the environment variables that the AWS SDK
 * needs, until `vi.unstubAllEnvs()`.
 */
export async function connectCommand(system: OutboxSystem): Promise<readonly string[]> {
  const { dynamo, sqs, outboxTable, consumers } = system
  vi.stubEnv('AWS_ENDPOINT_URL_DYNAMODB', await endpointOf(dynamo))
  vi.stubEnv('AWS_ENDPOINT_URL_SQS', await endpointOf(sqs))
  vi.stubEnv('AWS_REGION', await dynamo.config.region())
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'test')
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'test')
  const specs = consumers.map(
    ({ name, ledgerTable, queueUrl, deadLetterQueueUrl }) => `${name}=${ledgerTable},${queueUrl},${deadLetterQueueUrl}`,
  )
  return [
    ...(outboxTable === undefined ? [] : ['--outbox-table', outboxTable]),
    ...specs.flatMap((spec) => ['--consumer', spec]),
  ]
}

async function endpointOf(client: Pick<OutboxSystem['dynamo'] | OutboxSystem['sqs'], 'config'>): Promise<string> {
  const { protocol, hostname, port } = (await client.config.endpoint?.()) ?? {
    protocol: 'http:',
    hostname: '',
    port: 0,
  }
  return `${protocol}//${hostname}:${port}`
}

export { EXIT }
