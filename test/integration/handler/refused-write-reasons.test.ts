import { randomBytes } from 'node:crypto'
import { CreateTableCommand, PutItemCommand, TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { TIME_RAN_OUT } from '../../../src/base/stored-texts.ts'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { type HandlerContext, on, permanentError } from '../../../src/consumer/index.ts'
import { findUncertainRun } from '../../../src/ops/dead-letters/uncertain-runs.ts'
import { listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { runCommand } from '../../support/command-line.ts'
import { HOUR } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { through } from '../../support/faults/through.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

let dynamo: TestDynamo
const TableName = 'customers'
const Key = { id: { S: 'ann' } }
const noise = (kilobytes: number) => ({ S: randomBytes(kilobytes * 500).toString('hex') })

beforeAll(async () => {
  dynamo = await startDynamo()
  await dynamo.client.send(
    new CreateTableCommand({
      TableName,
      BillingMode: 'PAY_PER_REQUEST',
      KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
      AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'S' }],
    }),
  )
  await dynamo.client.send(new PutItemCommand({ TableName, Item: { ...Key, city: { S: 'Lima' }, notes: noise(250) } }))
})
afterAll(() => dynamo.stop())

const ONE = { N: '1' }
const update = (UpdateExpression: string, ExpressionAttributeValues: object = { ':v': ONE }) =>
  ({ Update: { TableName, Key, UpdateExpression, ExpressionAttributeValues } }) as never

const MISSING = 'The provided expression refers to an attribute that does not exist in the item'
const MISTAKES = {
  'a counter that does not exist': [update('SET visits = visits + :v'), MISSING],
  'a list that does not exist': [update('SET tags = list_append(tags, :v)', { ':v': { L: [ONE] } }), MISSING],
  'a map that does not exist': [update('SET address.zip = :v'), 'The document path provided in the update expression'],
  'a sum with text': [update('SET city = city + :v'), 'Operands for + must be numbers'],
  'an item above 400 KB': [update('SET more = :v', { ':v': noise(200) }), 'exceeded the maximum allowed size'],
  'a syntax error': [update('SET visits == :v'), 'Syntax error'],
  'an unused value': [update('SET visits = :v', { ':v': ONE, ':timeout': ONE }), 'unused in expressions'],
} as const

type Write = (write: never, ctx: HandlerContext, outboxTable: string) => Promise<unknown>
const own: Write = (write) => dynamo.client.send(new TransactWriteItemsCommand({ TransactItems: [write] }))
const WAYS: Record<string, Write> = {
  'ctx.commit': (write, ctx) => ctx.commit([write]),
  transact: (write, _, tableName) =>
    createOutbox({ client: dynamo.client, tableName }).transact({
      writes: [write],
      events: [{ source: 'shop', type: 'order.counted', key: 'counted', data: {} }],
    }),
  "the handler's own transaction": own,
}

/** Runs one event through a handler with one attempt, and returns what its readers see. */
async function handle(act: (ctx: HandlerContext, outboxTable: string) => Promise<unknown>, client = dynamo.client) {
  const count = on('order.placed', 'count', (_, ctx) => act(ctx, world.system.outboxTable), { maxAttempts: 1 })
  const world = await startSystemWithCli(client, { shop: { handlers: [count] } })
  const id = await world.write({ key: 'order/1' })
  await world.run()

  const shown = await runCommand(['show', id, ...world.where])
  const details = await readEventDetails(checkSystem('console', world.system), { id }, undefined)
  return {
    ...world,
    letters: (await listDeadLetters(world.system)).items,
    shown: shown.out.replace(/\s+/g, ' '),
    step: details?.timeline[0]?.handlers[0]?.steps.at(-1),
  }
}

describe.each(Object.entries(WAYS))('if DynamoDB refuses a write of %s', (_, write) => {
  it.each(Object.entries(MISTAKES))('the dead letter, `show` and the console say why: %s', async (_, [wrong, why]) => {
    const { letters, shown, step, logs, system } = await handle((ctx, table) => write(wrong, ctx, table))

    expect(letters).toMatchObject([{ attempts: 1, reason: expect.stringContaining(why) }])
    expect(letters[0]?.reason).not.toContain('please refer')
    expect(shown).toContain(why)
    expect(`${step?.failure} ${step?.stack}`).toContain(why)
    expect(JSON.stringify(logs)).not.toContain(why)
    expect(await redrive(system, { select: { all: true }, by: 'ann', dryRun: true })).not.toHaveProperty('warnings')
  })

  it('a correct write is no dead letter', async () => {
    const right = update('SET seen = if_not_exists(seen, :v) + :v')
    const { letters, shown } = await handle((ctx, table) => write(right, ctx, table))
    expect(letters).toEqual([])
    expect(shown).toContain('status handled')
  })
})

const [counter] = MISTAKES['a counter that does not exist']

it.each([
  ['a long error', (cause: unknown) => new Error(`Could not run ${'a long query '.repeat(60)}`, { cause })],
  ['permanentError', (cause: unknown) => permanentError(`Cannot count ${'a long name '.repeat(60)}`, cause)],
])('the reason is kept if %s wraps it, and the text is cut', async (_, wrap) => {
  const { letters } = await handle((ctx) => own(counter, ctx, '').catch((error) => Promise.reject(wrap(error))))
  expect(letters[0]?.reason).toMatch(new RegExp(`a long .*…; caused by .*${MISSING}$`))
  expect(Buffer.byteLength(letters[0]?.reason ?? '')).toBeLessThanOrEqual(512)
})

const SECRET = 'The value ann@example.com has timed out with 502'
const refusal = () =>
  awsError('TransactionCanceledException', {
    CancellationReasons: [{ Code: 'ValidationError', Message: SECRET }, { Code: 'None' }],
  })

it('an unknown reason is stored, but reaches no message and no log, and is not taken for a timeout', async () => {
  const client = through(dynamo.client, ({ input }, send) =>
    JSON.stringify(input).includes(`"${TableName}"`) ? Promise.reject(refusal()) : send(),
  )
  const messages: string[] = []
  const { letters, logs, system, step } = await handle(
    (ctx) =>
      ctx.commit([counter]).catch((error) => {
        messages.push(error.message)
        ctx.logger.error('cannot count', error)
        throw error
      }),
    client,
  )

  expect(letters[0]?.reason).toContain(SECRET)
  expect(step?.failure).toContain(SECRET)
  expect(messages).toEqual([expect.stringContaining('DynamoDB refused writes[0] (ValidationError)')])
  expect(logs).toContainEqual(expect.objectContaining({ message: 'cannot count' }))
  expect(JSON.stringify([messages, logs])).not.toContain('ann@example.com')
  expect(await redrive(system, { select: { all: true }, by: 'ann', dryRun: true })).not.toHaveProperty('warnings')
})

it('without stored errors, only the words outside that reason make a run uncertain', async () => {
  const [letter = expect.fail()] = (await handle(() => Promise.reject(refusal()))).letters
  const how = (more: string) => findUncertainRun({ ...letter, reason: letter.reason + more }, []).run?.how

  expect(how('')).toBeUndefined()
  expect(how(` (${TIME_RAN_OUT})`)).toBe('timed out')
})

it('the console keeps the error of an attempt that has failed before the refused one', async () => {
  const errors = [new Error('down'), refusal()]
  const count = on('order.placed', 'count', () => Promise.reject(errors.shift()), { maxAttempts: 2 })
  const world = await startSystemWithCli(dynamo.client, { shop: { handlers: [count] } })
  const id = await world.write({})
  await world.run(HOUR)

  const details = await readEventDetails(checkSystem('console', world.system), { id }, undefined)
  const failures = details?.timeline[0]?.handlers[0]?.steps.map(({ failure }) => failure)
  expect(failures).toEqual(['Error: down', expect.stringContaining(SECRET)])
})

it.each([
  ['stores an unknown reason, and neither logs it nor takes it for a timeout', refusal, undefined],
  [
    'warns of a real timeout before that reason',
    () => new Error('timed out', { cause: refusal() }),
    [expect.any(String)],
  ],
])('a worker %s', async (_, error, warnings) => {
  const workers = openWiredWorkers()
  await workers.write({ data: 'a' })
  const worker = workers.start([workers.handler('count', () => Promise.reject(error()), { maxAttempts: 1 })])
  onTestFinished(worker.stop)
  await workers.until(() => workers.isDead('a'))

  expect((await listDeadLetters(workers.system)).items[0]?.reason).toContain(SECRET)
  expect(JSON.stringify(workers.logs)).not.toContain('ann@example.com')
  expect((await redrive(workers.system, { select: { all: true }, by: 'ann', dryRun: true })).warnings).toEqual(warnings)
})
