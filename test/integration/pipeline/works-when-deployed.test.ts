import { DynamoDBClient, ScanCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { Duration, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import type { FunctionProps } from 'aws-cdk-lib/aws-lambda'
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { type AddConsumerProps, TransactionalOutbox } from '../../../cdk/index.ts'
import {
  type ConsumerOptions,
  createConsumer,
  createLedger,
  type HandlerOptions,
  on,
} from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { createApp, permissionsOf, someFunction } from '../../support/cdk/cdk.ts'
import { deployedRoutes, resourceNamed, variablesOf } from '../../support/cdk/routed-functions.ts'
import { gapsIn, gapsOf } from '../../support/gaps.ts'

/*
 * Each test has a program that passes in the test kit and fails when it is deployed. It reads the line that says so, follows
 * it, and deploys the program again. `dev-gaps.test.ts` has the lines about tables.
 */

afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

const event = (type: string) => ({ source: 'shop', type, group: 'order-1', data: {} })
const holds = (...parts: string[]) => expect.toSatisfy((line: string) => parts.every((part) => line.includes(part)))

async function start(speed = 1) {
  const aws = await startLocalAws({ speed, tables: { loans: ['id'] } })
  onTestFinished(aws.stop)
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  return { aws, write: (...types: string[]) => outbox.transact({ events: types.map(event) }) }
}

type Program = () => ConsumerOptions

/**
 * Runs the consumers in the test kit with one event per entry of `types`. Returns the kit's warnings about what would
 * fail after deployment.
 */
async function linesOfKit(programs: readonly Program[], ...types: string[]): Promise<string[]> {
  const { aws, write } = await start()
  const warn = vi.spyOn(console, 'warn').mockClear().mockReturnValue()
  await aws.deliverTo(...programs.map((program) => program()))
  for (const type of types) await write(type)
  await aws.idle()
  return gapsIn(warn.mock.calls.flat())
}

type Add = (
  program: Program,
  props?: Partial<AddConsumerProps>,
  settings?: Partial<FunctionProps>,
) => ReturnType<TransactionalOutbox['addConsumer']>

/** Synthesizes a stack, and runs its consumers on this machine with the routes, variables and timeouts of its template. */
async function deploy(build: (add: Add) => void, speed = 1) {
  const { aws, write } = await start(speed)
  const stack = new Stack(createApp(), 'Stack')
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
  const programs = new Map<string, Program>()
  build((program, props = { consumer: program() }, settings = { timeout: Duration.seconds(60) }) => {
    const { name } = program()
    programs.set(name, program)
    return outbox.addConsumer(name, { handler: someFunction(stack, name, settings), ...props })
  })
  const template = Template.fromStack(stack)
  const { Resources } = template.toJSON()
  const log: string[] = []
  const note = (message: string, fields: object): void => void log.push(`${message} ${JSON.stringify(fields)}`)
  const logger = { info: note, warn: note, error: note }
  const publishers = new Map<string, ReturnType<typeof createSqsPublisher>>()
  for (const [name, program] of programs) {
    const { LEDGER_TABLE: ledgerTable = '', OUTBOX_TABLE, LOANS_TABLE } = variablesOf(Resources, name)
    await createTables({ client: aws.dynamo, outboxTable: aws.outboxTable, ledgerTable })
    const queue = await aws.createQueue(name, { deadLetter: true })
    vi.stubEnv('LEDGER_TABLE', ledgerTable).stubEnv('OUTBOX_TABLE', OUTBOX_TABLE && aws.outboxTable)
    vi.stubEnv('LOANS_TABLE', LOANS_TABLE)
    const consumer = createConsumer({ ...program(), clock: aws.clock, logger, logErrorMessages: true })
    const timeoutMs = 1000 * Number(resourceNamed(Resources, name).Properties['Timeout'] ?? 3)
    aws.startConsumer({ queue, consumer, mapping: { timeoutMs } })
    publishers.set(name, createSqsPublisher({ client: aws.sqs, queueUrl: queue.url, name }))
  }
  const routes = deployedRoutes(Resources).map(({ to, ...route }) => ({
    ...route,
    to: to.flatMap((name) => publishers.get(name) ?? []),
  }))
  await aws.startRelay({ routes, logger })
  vi.spyOn(console, 'warn').mockReturnValue()
  const logs = (text: string) =>
    waitFor(() => log.some((line) => line.includes(text)), { describe: () => `${text} in ${log}` })
  return { aws, write, log, logs, template, lines: gapsOf(stack) }
}

const shipping =
  (options: HandlerOptions = {}, own: () => Partial<ConsumerOptions> = () => ({})): Program =>
  () => ({
    name: 'shipping',
    handlers: [
      on('placed', 'ship', (_, ctx) => ctx.commit([], { events: [event('shipped')] }), { maxAttempts: 1, ...options }),
    ],
    ignore: ['shipped'],
    ...own(),
  })

async function expectShipped({ aws, write, lines }: Awaited<ReturnType<typeof deploy>>): Promise<void> {
  await write('placed')
  await aws.idle()
  expect((await aws.events()).map(({ type }) => type)).toEqual(['placed', 'shipped'])
  expect(lines).toEqual([])
}

it('a deployed handler can write follow-up events only if it lists them in `emits`', async () => {
  expect(await linesOfKit([shipping()], 'placed', 'placed')).toEqual([
    holds("shipping/ship commits 'shipped'", 'dead letter', 'unless', "`emits: ['shipped']`"),
  ])
  const before = await deploy((add) => add(shipping()))
  await before.write('placed')
  await before.logs('Give the handler `emits`')

  const fixed = shipping({ emits: ['shipped'] })
  expect(await linesOfKit([fixed], 'placed')).toEqual([])
  const after = await deploy((add) => add(fixed))
  await expectShipped(after)
  const grants = [before, after].map(({ template }) => permissionsOf(template, 'shippingServiceRoleDefaultPolicy'))
  expect(grants[1]?.filter((grant) => !grants[0]?.includes(grant))).toEqual([
    holds('dynamodb:PutItem', 'on OutboxTable.Arn'),
  ])
})

it('a consumer with `ledger: createLedger()` keeps the default outbox, and gets no warning', async () => {
  const written = shipping({ emits: ['shipped'] }, () => ({ ledger: createLedger() }))
  expect(await linesOfKit([written], 'placed')).toEqual([])
  await expectShipped(await deploy((add) => add(written)))
})

it('a consumer that sets its own `ledger` option must also set `outbox` to write follow-up events', async () => {
  const own = () => ({ documentClient: DynamoDBDocumentClient.from(new DynamoDBClient()) })
  const withLedger = shipping({ emits: ['shipped'] }, () => ({ ledger: createLedger(own()) }))
  const cure = ['fails in shipping/ship', '`outbox: createOutbox()`']
  expect(await linesOfKit([withLedger], 'placed')).toEqual([holds('has replaced the `ledger` of shipping', ...cure)])
  const before = await deploy((add) => add(withLedger))
  expect(before.lines).toEqual([holds('warning: ', ...cure)])
  await before.write('placed')
  await before.logs('With your own `ledger`')

  const fixed = shipping({ emits: ['shipped'] }, () => ({ ledger: createLedger(own()), outbox: createOutbox(own()) }))
  expect(await linesOfKit([fixed], 'placed')).toEqual([])
  await expectShipped(await deploy((add) => add(fixed)))
})

it('an event type without a handler blocks its group after deployment, unless listed in `ignore`', async () => {
  const ran: string[] = []
  const orders =
    (ignore: string[]): Program =>
    () => ({
      name: 'orders',
      handlers: [on(['placed', 'packed'], 'note', ({ type }) => ran.push(type))],
      ignore,
    })
  expect(await linesOfKit([orders([])], 'placed', 'paid', 'paid', 'packed')).toEqual([
    holds('stops its group for an hour', "`ignore: ['paid']`"),
  ])
  expect(ran.splice(0)).toEqual(['placed', 'packed'])
  const before = await deploy((add) => add(orders([])))
  await before.write('placed', 'paid', 'packed')
  await waitFor(() => ran.length > 0)
  await expect.poll(() => before.aws.idle({ timeoutMs: 300 }).catch(String)).toContain('2 pending rows')
  expect(ran.splice(0)).toEqual(['placed'])

  expect(await linesOfKit([orders(['paid'])], 'paid')).toEqual([])
  const after = await deploy((add) => add(orders(['paid'])))
  await after.write('placed', 'paid', 'packed')
  await after.aws.idle()
  expect(ran).toEqual(['placed', 'packed'])
})

it('a group is not blocked when each of its event types has a handler', async () => {
  const ran: string[] = []
  const orders: Program = () => ({
    name: 'orders',
    handlers: [on(['placed', 'paid', 'packed'], 'note', ({ type }) => ran.push(type))],
  })
  const after = await deploy((add) => add(orders))
  await after.write('placed', 'paid', 'packed')
  await after.aws.idle()
  expect(after.lines).toEqual([])
  expect(ran).toEqual(['placed', 'paid', 'packed'])
})

it('a deployed handler fails if it reads a table name from an environment variable that the function lacks', async () => {
  const lend = on(
    'placed',
    'lend',
    ({ id }, ctx) => ctx.commit([{ Put: { TableName: process.env['LOANS_TABLE'], Item: { id } } }]),
    { maxAttempts: 1 },
  )
  const loans: Program = () => ({ name: 'loans', handlers: [lend] })
  const run = async (environment: Record<string, string>) => {
    const settings = { timeout: Duration.seconds(60), environment }
    const { aws, write, log } = await deploy((add) => add(loans, { consumer: loans() }, settings))
    await write('placed')
    await aws.idle()
    const { Count } = await aws.dynamo.send(new ScanCommand({ TableName: 'loans' }))
    return { saved: Count, dead: log.filter((line) => /dead letter/i.test(line)).length }
  }
  expect(await run({})).toEqual({ saved: 0, dead: 1 })
  expect(await run({ LOANS_TABLE: 'loans' })).toEqual({ saved: 1, dead: 0 })
})

it("a 4-second handler is aborted under Lambda's default 3-second timeout", async () => {
  const run = async (settings: Partial<FunctionProps>) => {
    let outcome: string | undefined
    const wait = on('placed', 'wait', async (_, { signal }) => {
      outcome ??= await deployed.aws.clock.sleep(4000, signal).then(
        () => 'finished',
        () => 'ended',
      )
    })
    const slow = () => ({ name: 'slow', handlers: [wait] })
    const deployed = await deploy((add) => add(slow, { consumer: slow() }, settings), 2)
    await deployed.write('placed')
    await waitFor(() => outcome !== undefined)
    return [deployed.lines, outcome]
  }
  expect(await run({})).toEqual([
    [holds('info: ', 'slow/wait after 3 seconds', '`timeout: Duration.seconds(60)`')],
    'ended',
  ])
  expect(await run({ timeout: Duration.seconds(60) })).toEqual([[], 'finished'])
})

const taking =
  (name: string, type: string, options: HandlerOptions = {}, handle = () => {}): Program =>
  () => ({
    name,
    handlers: [on(type, 'send', handle, options)],
  })

it('`addConsumer` routes every event type to the queue if the `consumer` prop is omitted', async () => {
  const both = [taking('mail', 'placed'), taking('news', 'paid')]
  const before = await deploy((add) => both.map((program) => add(program, {})))
  expect(before.lines).toEqual([
    holds('info: The queue of mail gets every type, also those of news', '`consumer`'),
    holds('info: The queue of news gets every type, also those of mail', '`consumer`'),
  ])
  await before.write('placed')
  await before.logs('no handler takes this type')

  const after = await deploy((add) => both.map((program) => add(program)))
  await after.write('placed', 'paid')
  await after.aws.idle()
  expect(after.lines).toEqual([])
  expect(after.log.filter((line) => line.includes('no handler'))).toEqual([])
})

it('two consumers share a named rate limit only if they use the same ledger table', async () => {
  const handle = vi.fn()
  const rateLimit = { name: 'provider', runs: 1, perSeconds: 3600 }
  const [mail, news] = ['mail', 'news'].map((name) => taking(name, 'placed', { rateLimit }, handle)) as [
    Program,
    Program,
  ]
  const line = ["mail/send and news/send have the rate limit 'provider'", 'twice as often', '`ledgerTable`']
  expect(await linesOfKit([mail, news])).toEqual([holds(...line, 'unless')])
  const before = await deploy((add) => [add(mail), add(news)])
  expect(before.lines).toEqual([holds('info: ', ...line)])
  await before.write('placed')
  await waitFor(() => handle.mock.calls.length === 2)

  handle.mockClear()
  const after = await deploy((add) => add(news, { consumer: news(), ledgerTable: add(mail).ledgerTable }))
  await after.write('placed')
  await expect.poll(() => after.aws.idle({ timeoutMs: 100 }).catch(String)).toContain('wait')
  await waitFor(() => handle.mock.calls.length > 0)
  expect(after.lines).toEqual([])
  expect(handle.mock.calls.length).toEqual(1)
})
