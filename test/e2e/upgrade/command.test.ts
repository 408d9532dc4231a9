import { expect, it, onTestFinished, vi } from 'vitest'
import { startLocalAws } from '../../../src/testing/index.ts'
import { connectCommand } from '../../support/command-line.ts'
import { LAST_RELEASE, load, type Release } from '../../support/project/released.ts'
import { ANNOUNCE, BREAKS } from './breaks.ts'
import { logger, order } from './world.ts'

const LINES = [
  'status',
  'dead-letters',
  'list --state relayed --scan',
  'show shop a --data',
  'redrive --all',
  'discard --all --reason test',
  'replay --source shop --handler shop/ship --force',
  'replay --source shop --type other --handler shop/ship --force --yes',
  'list --state retrying',
  'forget shop a',
  'pause shop/ship',
  'pause shop/ship --yes',
  'status',
  'resume shop/ship',
  'show held --group ann',
  'list --state scheduled',
  'verify',
  'verify --repair',
]

/** The fields of a JSON value with their types: `.rows[].id: string`. */
function fieldsOf(value: unknown, path = ''): string[] {
  if (typeof value !== 'object' || value === null) return [`${path}: ${typeof value}`]
  return Object.entries(value).flatMap(([name, member]) =>
    fieldsOf(member, Array.isArray(value) ? `${path}[]` : `${path}.${name}`),
  )
}

it("the CLI's --json output has every field that the last release printed, but for the announced breaks", async () => {
  await using aws = await startLocalAws()
  const { dynamo, sqs, outboxTable, ledgerTable } = aws
  const api = await load(LAST_RELEASE, 'src/index.ts', 'src/consumer/index.ts')
  const queue = await aws.createQueue('shop', { deadLetter: true })
  const urls = { queueUrl: queue.url, deadLetterQueueUrl: queue.deadLetterUrl ?? '' }
  const consumer = api.createConsumer({
    name: 'shop',
    handlers: [api.on('order.placed', 'ship', () => Promise.reject(api.permanentError('no truck')))],
    ledger: api.createLedger({ client: dynamo, tableName: ledgerTable }),
    queue: api.createSqsQueue({ client: sqs, ...urls }),
    logger,
  })
  await aws.startRelay({ queue, logger })
  aws.startConsumer({ queue, consumer })
  const events = [order('a'), ...['g1', 'g2'].map((name) => order(name, { source: 'held', group: 'ann' }))]
  await api.createOutbox({ client: dynamo, tableName: outboxTable }).transact({ events })
  await aws.idle({ timeoutMs: 60_000 })

  onTestFinished(() => void vi.unstubAllEnvs())
  // Sets a local default endpoint, so that requests to other AWS services do not leave this machine either.
  vi.stubEnv('AWS_ENDPOINT_URL', aws.address.sqsEndpoint)
  const flags = await connectCommand({
    dynamo,
    sqs,
    outboxTable,
    consumers: [{ name: 'shop', ledgerTable, ...urls }],
  })
  const print = async (version: Release | 'main', line: string): Promise<string[]> => {
    const { runCli } = await load(version, 'src/cli/run-cli.ts')
    const [out, err] = [vi.fn(), vi.fn()]
    const io = { out, err, env: {}, columns: 80, signal: new AbortController().signal }
    const code = await runCli([...line.split(' '), '--json', ...flags], io, '0')
    if (code > 1) {
      expect(version, err.mock.calls.join('')).toBe('main')
      return [`exit code ${code}`]
    }
    const fields = fieldsOf(JSON.parse(out.mock.calls.join('')))
    // With `--yes`, the old release's run changes the data before the current version runs, so their exit codes are not
    // compared.
    return line.endsWith('--yes') ? fields : [...fields, `exit code ${code}`]
  }
  const gone: string[] = []
  for (const line of LINES) {
    const [old, now] = [await print(LAST_RELEASE, line), await print('main', line)]
    gone.push(...old.filter((field) => !now.includes(field)).map((field) => `${line.split(' ')[0]} ${field}`))
  }
  expect([...new Set(gone)].sort(), ANNOUNCE).toEqual(BREAKS.json.toSorted())
})
