/** Each test causes a message of `doctor` or `dev` in an app that has data, does what it says, and checks the data. */
import { CloudWatchClient } from '@aws-sdk/client-cloudwatch'
import {
  CreateTableCommand,
  DescribeTimeToLiveCommand,
  DynamoDBClient,
  type StreamSpecification,
  UpdateTableCommand,
  UpdateTimeToLiveCommand,
} from '@aws-sdk/client-dynamodb'
import { DeleteQueueCommand, SendMessageCommand } from '@aws-sdk/client-sqs'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { expect, it, onTestFinished, vi } from 'vitest'
import { adviceForLog } from '../../../src/console/dev/error-advice.ts'
import { createConsumer, createLedger, type HandlerOptions, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { checkQueueMappings } from '../../../src/ops/doctor/check-mappings.ts'
import type { Finding } from '../../../src/ops/doctor/deployment.ts'
import { createTableInput, LEDGER_TABLE, OUTBOX_TABLE, type TableDefinition } from '../../../src/table/definition.ts'
import { createQueue } from '../../../src/testing/sqs/local-queue.ts'
import { connectCommand, EXIT, runCommand } from '../../support/command-line.ts'
import { HANG_MS } from '../../support/hang.ts'
import { startTablesAndQueues } from '../../support/setups/tables-and-queues.ts'

const ITEM = { pk: 'coupon', sk: '1', id: '1', expires: 4_000_000_000 }
const withoutIndex = ({ index: _, ...rest }: TableDefinition): TableDefinition => rest

async function openShop() {
  const { aws, queue, system, depths } = await startTablesAndQueues()
  onTestFinished(async () => {
    vi.restoreAllMocks()
    vi.unstubAllEnvs()
    await aws.stop()
  })
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({}))

  const tables = { outboxTable: aws.outboxTable, ledgerTable: aws.ledgerTable }
  const run = async (line: string) => {
    const consumers = system.consumers.map((one) => ({ ...one, ledgerTable: tables.ledgerTable }))
    const where = await connectCommand({ ...system, outboxTable: tables.outboxTable, consumers })
    return runCommand([...line.split(' '), ...where])
  }
  const finding = async (pattern: RegExp): Promise<Finding | undefined> => {
    const { out, err } = await run('doctor --json')
    expect(out, err).toContain('"findings"')
    return JSON.parse(out).findings.find(({ resource, wrong }: Finding) => pattern.test(`${resource} ${wrong}`))
  }

  const db = DynamoDBDocument.from(new DynamoDBClient())
  const useAppTable = async (role: keyof typeof tables, definition: TableDefinition) => {
    const TableName = `${tables[role]}-app`
    tables[role] = TableName
    await aws.dynamo.send(new CreateTableCommand(createTableInput(TableName, definition)))
    await db.put({ TableName, Item: ITEM })
    const items = async () => (await db.scan({ TableName, ConsistentRead: true })).Items
    const ttl = async () => (await aws.dynamo.send(new DescribeTimeToLiveCommand({ TableName }))).TimeToLiveDescription
    return { TableName, items, ttl }
  }

  const handled: unknown[] = []
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const consumer = (options: HandlerOptions = {}) => ({
    name: 'shop',
    handlers: [on('placed', 'ship', ({ key }) => void handled.push(key), options)],
    logger,
  })
  const write = (key: string, type = 'placed') =>
    createOutbox({ tableName: tables.outboxTable }).transact({
      events: [{ source: 'shop', type, key, group: 'g', data: {} }],
    })

  return { aws, db, queue, depths, tables, run, finding, useAppTable, handled, logger, consumer, write }
}

it('the command for a missing outbox index makes the earlier events visible to the sweeper', async () => {
  const { aws, db, finding, useAppTable, write } = await openShop()
  const { TableName, items } = await useAppTable('outboxTable', withoutIndex(OUTBOX_TABLE))
  await write('a')
  const before = await items()

  const { shell = '' } = (await finding(/has no index/)) ?? expect.fail()
  const [AttributeDefinitions, GlobalSecondaryIndexUpdates] = Array.from(shell.matchAll(/'(.+?)'/g), ([, json = '']) =>
    JSON.parse(json),
  )
  const addIndex = () =>
    aws.dynamo.send(new UpdateTableCommand({ TableName, AttributeDefinitions, GlobalSecondaryIndexUpdates }))
  await addIndex()
  await expect(addIndex()).rejects.toThrow()

  await expect.poll(() => finding(/index/), { timeout: HANG_MS }).toBeUndefined()
  expect((await db.scan({ TableName, IndexName: 'pending' })).Items).toMatchObject([{ type: 'placed' }])
  expect(await items()).toEqual(before)
})

it.each([
  ['KEYS_ONLY', 'NEW_IMAGE'],
  ['OLD_IMAGE', 'NEW_AND_OLD_IMAGES'],
] as const)('the command for a stream with %s works after the stream is turned off', async (current, wanted) => {
  const { aws, finding, useAppTable } = await openShop()
  const { stream: _, ...withoutStream } = OUTBOX_TABLE
  const { TableName, items } = await useAppTable('outboxTable', withoutStream)
  const setStream = (StreamSpecification: StreamSpecification) =>
    aws.dynamo.send(new UpdateTableCommand({ TableName, StreamSpecification }))
  expect((await finding(/has no stream/))?.command).toMatch(/^run this/)
  await setStream({ StreamEnabled: true, StreamViewType: current })

  const { command, shell } = (await finding(/without new images/)) ?? expect.fail()
  expect(command).toMatch(/^first turn off the stream\. Its other readers/)
  expect(shell).toContain(`StreamEnabled=true,StreamViewType=${wanted}`)

  await setStream({ StreamEnabled: false })
  await setStream({ StreamEnabled: true, StreamViewType: wanted })

  expect(await finding(/stream/)).toBeUndefined()
  expect(await items()).toEqual([ITEM])
})

it('the advice for a missing ledger index leaves TTL to the operator', async () => {
  const { aws, tables, finding, useAppTable } = await openShop()
  const { items, ttl } = await useAppTable('ledgerTable', withoutIndex(LEDGER_TABLE))
  const { command, shell = '' } = (await finding(/has no index/)) ?? expect.fail()
  expect(command).toContain('first resolve the finding about its time to live')

  const refused = await runCommand(shell.split(' ').slice(1))
  expect(refused).toMatchObject({ code: EXIT.refused, err: expect.stringContaining('update-time-to-live') })
  expect(await ttl()).not.toHaveProperty('AttributeName')

  const TimeToLiveSpecification = { AttributeName: 'expires', Enabled: true }
  await aws.dynamo.send(new UpdateTimeToLiveCommand({ TableName: tables.ledgerTable, TimeToLiveSpecification }))
  for (const line of [shell, shell]) expect(await runCommand(line.split(' ').slice(1))).toMatchObject({ code: EXIT.ok })

  expect(await finding(/^ledger table/)).toBeUndefined()
  expect(await items()).toEqual([ITEM])
})

it.each([
  ['outboxTable', OUTBOX_TABLE],
  ['ledgerTable', LEDGER_TABLE],
] as const)('replacing a wrongly keyed %s leaves its items alone', async (role, definition) => {
  const { tables, finding, useAppTable } = await openShop()
  const { items } = await useAppTable(role, { ...definition, sortKey: { name: 'id', type: 'S' } })
  expect((await finding(/has the keys/))?.command).toMatch(/another name.* `install`, and deploy your functions/)

  tables[role] += '-new'
  const install = ['install', '--outbox-table', tables.outboxTable, '--ledger-table', tables.ledgerTable, '--yes']
  for (const argv of [install, install]) expect(await runCommand(argv)).toMatchObject({ code: EXIT.ok })

  expect(await finding(/^(outbox|ledger) table/)).toBeUndefined()
  expect(await items()).toEqual([ITEM])
})

it("`doctor --fix` never turns on TTL, and prints the command with its risk for the app's items", async () => {
  const { run, useAppTable } = await openShop()
  const { items, ttl } = await useAppTable('ledgerTable', LEDGER_TABLE)

  const { code, out } = await run('doctor --fix --yes')

  expect(code).toBe(EXIT.incomplete)
  expect(out.replace(/\s+/g, ' ')).toMatch(
    /deletes those whose `expires` has passed.* aws dynamodb update-time-to-live /,
  )
  expect(await ttl()).toMatchObject({ TimeToLiveStatus: 'DISABLED' })
  expect(await items()).toEqual([ITEM])
})

it('`doctor` leaves TTL on another attribute alone, and names both steps that move it', async () => {
  const { aws, run, finding, useAppTable } = await openShop()
  const { TableName, items } = await useAppTable('ledgerTable', LEDGER_TABLE)
  const setTtl = (AttributeName: string, Enabled: boolean) =>
    aws.dynamo.send(new UpdateTimeToLiveCommand({ TableName, TimeToLiveSpecification: { AttributeName, Enabled } }))
  await setTtl('ttl', true)

  await run('doctor --fix --yes')
  expect((await finding(/time to live/))?.command).toMatch(
    /^first turn off .* `ttl`.*Enabled=true,AttributeName=expires/,
  )

  await setTtl('ttl', false)
  await setTtl('expires', true)

  expect(await finding(/time to live/)).toBeUndefined()
  expect(await items()).toEqual([ITEM])
})

it('with `ignore` and `when`, the events that a filter dropped neither run nor become dead letters', async () => {
  const { aws, queue, depths, handled, consumer, write } = await openShop()
  const mappings = [{ id: 'm', sourceArn: 'q', state: 'Enabled', reportsFailures: true, filters: ['{}'] }]
  const [filter] = checkQueueMappings({ name: 'shop', handlerName: 'f', queue: { arn: 'q' }, mappings } as never)
  expect(filter?.command).toMatch(/^first deploy `ignore` or `when`/)
  await aws.startRelay({ queue })
  await write('view', 'viewed')
  for (const key of ['a', 'test', 'b']) await write(key)

  aws.startConsumer({ queue, ...consumer({ when: ({ key }) => key !== 'test' }), ignore: ['viewed'] })
  await aws.idle()

  expect(handled).toEqual(['a', 'b'])
  expect(Object.values(depths()).flatMap(Object.values).filter(Boolean)).toEqual([])
})

it('the events of a deleted queue run once after it is recreated and repaired', async () => {
  const { aws, queue, run, finding, handled, consumer, write } = await openShop()
  await aws.startRelay({ queue })
  await write('lost')
  await aws.idle()
  await aws.sqs.send(new DeleteQueueCommand({ QueueUrl: queue.url }))
  expect(await finding(/^queue .* does not exist/)).toMatchObject({
    effect: expect.stringContaining('"After a queue was purged"'),
    command: expect.stringContaining('recreate it with the same name'),
  })

  aws.startConsumer({ queue: await createQueue(aws.sqs, 'shop', { deadLetter: true }), ...consumer() })
  await write('new')
  await aws.idle()
  expect(handled).toEqual(['new'])

  await run('verify --after-seconds 0 --repair --out-of-order --yes')
  await run('verify --after-seconds 0 --repair --out-of-order --yes')
  await aws.idle()

  expect(handled).toEqual(['new', 'lost'])
})

it("a ledger that follows `dev`'s hint handles the waiting event, and keeps its history without LEDGER_TABLE", async () => {
  const { aws, queue, depths, handled, logger, consumer, write } = await openShop()
  vi.stubEnv('QUEUE_URL', queue.url)
  vi.stubEnv('DEAD_LETTER_QUEUE_URL', queue.deadLetterUrl)
  const load = (tableName: string) => createConsumer({ ...consumer(), ledger: createLedger({ tableName }) })
  const loadAsAdvised = (name: string) => load(process.env['LEDGER_TABLE'] ?? name)
  const handler = vi.fn(load('deployed'))
  await aws.startRelay({ queue })
  aws.startConsumer({ queue, consumer: handler })
  await write('a')
  const logged = () => adviceForLog(JSON.stringify([logger.warn.mock.calls, logger.error.mock.calls]))
  await expect.poll(logged, { timeout: HANG_MS }).toContain('`process.env.LEDGER_TABLE ?? <name>` for the ledger')

  handler.mockImplementation(loadAsAdvised('deployed'))
  await aws.advanceTime(3_600_000)
  expect(handled).toEqual(['a'])

  vi.stubEnv('LEDGER_TABLE', undefined)
  handler.mockImplementation(loadAsAdvised(aws.ledgerTable))
  const MessageBody = handler.mock.lastCall?.[0].Records[0]?.body
  await aws.sqs.send(
    new SendMessageCommand({ QueueUrl: queue.url, MessageBody, MessageGroupId: 'g', MessageDeduplicationId: 'again' }),
  )
  await write('b')
  await aws.idle()

  expect(handled).toEqual(['a', 'b'])
  expect(Object.values(depths()).flatMap(Object.values).filter(Boolean)).toEqual([])
})
