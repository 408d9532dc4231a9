import { PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { expect, it, onTestFinished } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { silent } from '../../support/setups/pipeline.ts'

const WELCOME = { source: 'shop', type: 'welcomed', key: 'welcome/ana', data: {} }

async function open() {
  const aws = await startLocalAws({ tables: { shop: ['pk'] } })
  onTestFinished(() => aws.stop())
  const bonuses: string[] = []
  const handlers = [
    on('welcomed', 'bonus', ({ id }) => void bonuses.push(id)),
    on('reminded', 'welcome', (_, ctx) => ctx.commit([], { events: [WELCOME] }), { emits: ['welcomed'] }),
  ]
  await aws.deliverTo({ name: 'shop', handlers, logger: silent })

  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const write = (event: NewEvent) => outbox.transact({ events: [event] })
  return { aws, bonuses, write }
}

it.each([
  { days: 30, group: undefined, expected: 2 },
  { days: 21, group: undefined, expected: 2 },
  { days: 20, group: undefined, expected: 1 },
  { days: 30, group: 'ana', expected: 2 },
  { days: 29, group: 'ana', expected: 1 },
])('a key with the group $group gives $expected bonuses if it is repeated after $days days', async (plan) => {
  const { aws, bonuses, write } = await open()
  const event = { ...WELCOME, ...(plan.group && { group: plan.group }) }
  await write(event)
  await aws.advanceTime(plan.days * DAY)
  await write(event)
  await aws.idle()

  expect(bonuses).toHaveLength(plan.expected)
  expect(await aws.events()).toHaveLength(plan.expected)
})

it.each(['advanceTime', 'skipToNextEvent'])('a key has expired when a later timer fires in %s', async (method) => {
  const { aws, bonuses, write } = await open()
  await write(WELCOME)
  await write({ source: 'shop', type: 'reminded', data: {}, deliverAt: Date.now() + 30 * DAY })
  await (method === 'advanceTime' ? aws.advanceTime(31 * DAY) : aws.skipToNextEvent())
  expect(bonuses).toHaveLength(2)
})

it("short skips add up, scan once a day, and leave the ledger and the user's tables alone", async () => {
  const { aws, write } = await open()
  const count = async (TableName: string) => (await aws.dynamo.send(new ScanCommand({ TableName }))).Count
  const expires = { N: String(Math.floor((Date.now() + HOUR) / 1000)) }
  await aws.dynamo.send(new PutItemCommand({ TableName: 'shop', Item: { pk: { S: 'ana' }, expires } }))
  await write(WELCOME)
  await aws.idle()
  const inLedger = await count(aws.ledgerTable)

  let scans = 0
  aws.dynamo.middlewareStack.add((next) => (request) => {
    if (Object(request.input).FilterExpression?.includes('#expires')) scans += 1
    return next(request)
  })
  for (let n = 0; n < 66; n++) await aws.advanceTime(8 * HOUR)
  expect([scans, await count(aws.outboxTable)]).toEqual([22, 0])

  await aws.advanceTime(60 * DAY)
  expect([await count('shop'), await count(aws.ledgerTable)]).toEqual([1, inLedger])
})

it('an item that loses its expiry after the scan is kept', async () => {
  const { aws, write } = await open()
  await write(WELCOME)
  await aws.idle()
  const TableName = aws.outboxTable
  const rows = async () => (await aws.dynamo.send(new ScanCommand({ TableName }))).Items ?? []
  const [{ expires, ...Item } = {}] = await rows()
  expect(expires).toBeDefined()

  aws.dynamo.middlewareStack.add((next) => async (request) => {
    const response = await next(request)
    if (Object(request.input).FilterExpression?.includes('#expires'))
      await aws.dynamo.send(new PutItemCommand({ TableName, Item }))
    return response
  })
  await aws.advanceTime(22 * DAY)
  expect(await rows()).toEqual([Item])
})
