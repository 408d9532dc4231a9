import { expect, it, onTestFinished, vi } from 'vitest'
import { createFakeDynamo, createFakeSqs, startLocalAws } from '../../../src/testing/index.ts'
import { connectCommand } from '../../support/command-line.ts'
import { load, programsSince, type Release, since } from '../../support/project/released.ts'
import { logger, order } from './world.ts'

const LINES = [
  'status',
  'dead-letters',
  'list --state relayed --scan',
  'show shop a --data',
  'redrive --all',
  'discard --all --reason test',
  'replay --source shop --handler shop/ship',
  'replay --source shop --type other --handler shop/ship --yes',
]
const SINCE_1DCE0EA = [
  'list --state retrying',
  'forget shop a',
  'pause shop/ship',
  'pause shop/ship --yes',
  'status',
  'resume shop/ship',
]
const SINCE_4FCEF0A = ['show shop --group ann', 'list --state scheduled', 'verify', 'verify --repair']

/** The fields of a JSON value with their types: `.rows[].id: string`. */
function fieldsOf(value: unknown, path = ''): string[] {
  if (typeof value !== 'object' || value === null) return [`${path}: ${typeof value}`]
  return Object.entries(value).flatMap(([name, member]) =>
    fieldsOf(member, Array.isArray(value) ? `${path}[]` : `${path}.${name}`),
  )
}

it.each(programsSince('0.1.0-first-build'))(
  "the CLI's --json output still has every field that release %s printed",
  async (release) => {
    const isSince = (first: Release): boolean => since(first).includes(release)
    await using aws = await startLocalAws()
    const { dynamo, sqs, outboxTable, ledgerTable } = aws
    const api = await load(release, 'src/index.ts', 'src/consumer/index.ts')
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
    const events = [order('a'), ...(isSince('0.2.0') ? [order('g1', { group: 'ann' })] : [])]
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
      expect(code, err.mock.calls.join('')).toBeLessThan(2)
      const fields = fieldsOf(JSON.parse(out.mock.calls.join('')))
      // With `--yes`, the old release's run changes the data before the current version runs, so their exit codes are not
      // compared.
      return isSince('0.1.0-third-build') && !line.endsWith('--yes') ? [...fields, `exit code ${code}`] : fields
    }
    for (const line of [
      ...LINES,
      ...(isSince('0.1.0-third-build') ? SINCE_1DCE0EA : []),
      ...(isSince('0.2.0') ? SINCE_4FCEF0A : []),
    ]) {
      const [old, now] = [await print(release, line), await print('main', line)]
      expect
        .soft(
          old.filter((field) => !now.includes(field)),
          line,
        )
        .toEqual([])
    }
  },
)

it.each(programsSince('0.1.0-second-build'))(
  'the web console still has every HTTP route of release %s',
  async (release) => {
    const routesOf = async (version: Release | 'main'): Promise<string[]> => {
      const { createConsoleApp } = await load(version, 'src/console/app.ts')
      const system = { dynamo: createFakeDynamo().client, sqs: createFakeSqs().client, consumers: [] }
      const { routes } = createConsoleApp({ system, dev: {} })
      return routes.map(({ method, path }: Record<string, string>) => `${method} ${path}`)
    }
    const old = await routesOf(release)
    expect(old).toContain('POST /api/redrive')
    expect(await routesOf('main')).toEqual(expect.arrayContaining(old))
  },
)
