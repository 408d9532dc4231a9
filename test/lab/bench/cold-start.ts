import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { bundle, bundleFunction, REQUIRE_BUILTINS } from '../../../functions/bundle.ts'
import { consumerEnvironment, relayEnvironment, VARIABLES } from '../../../src/deployment/settings.ts'
import { CONSUMER, PEER_CONSUMER, PEER_PRODUCER, PEER_RELAY, PRODUCER, RUNTIME } from './cold-programs.ts'
import { pendingRow, REGION, SOURCE, streamBatch } from './events.ts'
import type { Figure, Part } from './figure.ts'
import { compare, type Sample } from './rounds.ts'
import { messageOf, refuseFailures } from './steps.ts'
import { EMPTY_TABLE, type Stub, startStub } from './stub.ts'

const run = promisify(execFile)
const ROOT = `${import.meta.dirname}/../../..`
const ROUNDS = 81

const sourceOf = (contents: string) => ({ stdin: { contents, resolveDir: ROOT } })
/** Both sides of a pair are built alike, because the build alone changes a cold start by a sixth. */
const ofUser = (contents: string) => bundle(sourceOf(contents), { plugins: [REQUIRE_BUILTINS] })
const row = () => pendingRow({ source: SOURCE, key: 'order-1' })

/**
 * `done`: what proves that both sides have done their work. It is a request, or a line of the handler.
 * `traffic`: what our side and the peer send. Unlike CPU time it has no noise, so it must match exactly.
 */
const PAIRS = [
  {
    key: 'coldProducerVsPeer',
    name: 'producer',
    atMost: 1.2,
    sides: () => [ofUser(PRODUCER), ofUser(PEER_PRODUCER)],
    event: () => ({ orderId: 'order-1' }),
    done: 'TransactWriteItems',
    traffic: [
      { connections: 1, requests: { TransactWriteItems: 1 } },
      { connections: 1, requests: { TransactWriteItems: 1 } },
    ],
  },
  {
    key: 'coldConsumerVsPeer',
    name: 'consumer',
    atMost: 1.45,
    sides: () => [ofUser(CONSUMER), ofUser(PEER_CONSUMER)],
    event: () => ({ Records: [messageOf(row(), 0)] }),
    done: 'handled',
    traffic: [
      {
        connections: 2,
        requests: { UpdateItem: 1, BatchGetItem: 1, ChangeMessageVisibilityBatch: 1, BatchExecuteStatement: 2 },
      },
      { connections: 1, requests: { PutItem: 1, UpdateItem: 1 } },
    ],
  },
  {
    key: 'coldRelayVsPeer',
    name: 'relay',
    atMost: 1.55,
    sides: () => [bundleFunction('relay'), bundleFunction(sourceOf(PEER_RELAY))],
    event: () => ({ Records: streamBatch([row()]) }),
    done: 'SendMessageBatch',
    traffic: [
      { connections: 2, requests: { SendMessageBatch: 1, BatchExecuteStatement: 1 } },
      { connections: 1, requests: { SendMessageBatch: 1 } },
    ],
  },
]

/** Compares the CPU time of new processes up to the end of their first invocation, with one event, over HTTPS. */
export const measureColdStart: Part = async (say) => {
  const folder = await mkdtemp(join(tmpdir(), 'outbox-cold-'))
  const pem = join(folder, 'stub.pem')
  const names = ['-subj', '/CN=127.0.0.1', '-addext', 'subjectAltName=IP:127.0.0.1']
  await run('openssl', ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', ...names, '-keyout', pem, '-out', pem])
  await writeFile(join(folder, 'runtime.mjs'), RUNTIME)
  const stub = await startStub(pem)
  const options = { cwd: folder, env: { ...environment(stub), NODE_EXTRA_CA_CERTS: pem } }
  const figures: Figure[] = []
  try {
    for (const { key, name, atMost, sides, event, done, traffic } of PAIRS) {
      say(`${name}: ${ROUNDS} pairs of runs`)
      const all = (await Promise.all(sides())).map(({ code }, n) => ({
        code,
        file: `./${name}-${n}.mjs`,
        expected: traffic[n],
        samples: [] as Sample[],
      }))
      for (const { code, file } of all) await writeFile(join(folder, file), code)
      // The first round is not counted, because it stores the consumer's version. Every second one has the reverse order.
      for (let round = 0; round <= ROUNDS; round++) {
        for (const { file, expected, samples } of round % 2 === 0 ? all : all.toReversed()) {
          const { stdout, stderr } = await run(
            process.execPath,
            ['runtime.mjs', file, JSON.stringify(event())],
            options,
          )
          const lines = stdout.trim().split('\n')
          const { cpu, answer } = JSON.parse(lines.at(-1) ?? '')
          const { requests, connections } = await stub.counts()
          refuseFailures({ batchItemFailures: [], ...answer })
          if (!(lines.includes(done) || done in requests) || /"level":"(warn|error)"/i.test(stdout + stderr))
            throw new Error(`${file} has not done its work: ${stdout}${stderr}`)
          if (round === 0) continue
          assert.deepEqual({ file, connections, requests }, { file, ...expected })
          samples.push({ cpu, time: 0 })
        }
      }
      const ratio = compare({ unit: 'ms', of: ({ cpu }) => cpu * 1000 }, all[0]?.samples, all[1]?.samples)
      figures.push({ key, label: `cold start of a ${name}: CPU, against the peer`, ...ratio, bound: { atMost } })
    }
    return figures
  } finally {
    stub.stop()
    await rm(folder, { recursive: true })
  }
}

/** As on Lambda, with the variables of the constructs. All requests go to the stub. */
function environment({ endpoint, queueUrl }: Stub): Record<string, string> {
  const beside = (name: string): string => new URL(name, queueUrl).href
  return {
    AWS_REGION: REGION,
    AWS_ACCESS_KEY_ID: 'bench',
    AWS_SECRET_ACCESS_KEY: 'bench',
    AWS_SESSION_TOKEN: 'bench',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ENDPOINT_URL: endpoint,
    AWS_LAMBDA_FUNCTION_NAME: 'bench',
    HOME: tmpdir(),
    ...relayEnvironment({ tableName: 'outbox', routes: [{ to: [{ kind: 'sqs', name: 'bench', queueUrl }] }] }),
    [VARIABLES.handOverQueueUrl]: beside('hand-overs.fifo'),
    [VARIABLES.wakeUpQueueUrl]: beside('wake-ups'),
    ...consumerEnvironment({ ledgerTable: EMPTY_TABLE, queueUrl, deadLetterQueueUrl: beside('dead.fifo') }),
  }
}
