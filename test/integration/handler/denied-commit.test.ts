import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { listDeadLetters, listRetries, readStatus, redrive } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { asks, refused, type WireFault } from '../../support/faults/wire.ts'
import { ANN, openWiredShop, type Run, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const PAYMENT = [{ Put: { TableName: 'payments', Item: { id: { S: '1' } } } }]
const COMMIT = asks('TransactWriteItems', '"payments"')
const DENIAL = 'not authorized to perform: dynamodb:PutItem on resource: arn:aws:dynamodb:eu-west-1:1:table/payments'
const denied: WireFault = () => Promise.reject(Object.assign(awsError('AccessDeniedException'), { message: DENIAL }))
const NAMES_BOTH = expect.stringMatching(/dynamodb:PutItem.*table payments|table payments.*dynamodb:PutItem/)

function openShop() {
  const shop = openWiredShop({ handler: { maxAttempts: 3 } })
  shop.handle = ({ ctx }) => ctx.commit(PAYMENT)
  return shop
}

describe('a denied commit', () => {
  const transact = ({ direct: { dynamo, outboxTable: tableName, clock }, consumer }: WiredShop) =>
    createOutbox({ client: consumer.tap(dynamo), tableName, clock }).transact({ writes: PAYMENT })

  it.each<[string, (run: Run, shop: WiredShop) => unknown]>([
    ['throws its error', ({ ctx }) => ctx.commit(PAYMENT)],
    ['swallows its error', ({ ctx }) => ctx.commit(PAYMENT).catch(() => {})],
    ['throws another error', ({ ctx }) => ctx.commit(PAYMENT).catch(() => Promise.reject(new Error('no')))],
    ['has called `transact`', (_, shop) => transact(shop)],
  ])('ends in a dead letter that names the action and the table, if the handler %s', async (_, handle) => {
    const shop = openShop()
    shop.handle = (run) => handle(run, shop)
    shop.consumer.always(COMMIT, denied)
    await shop.order([1])
    await shop.run(HOUR)

    expect(shop.runs).toHaveLength(3)
    expect((await listDeadLetters(shop.direct)).items).toMatchObject([{ reason: NAMES_BOTH }])
    expect(shop.logs[0]).toMatchObject({ message: 'handler failed', table: 'payments', action: 'dynamodb:PutItem' })
  })

  it('repeats only the calls of the first event of a group, and a redrive finishes all in order', async () => {
    const shop = openShop()
    await shop.order(upTo(4), 'g')
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1', 'pay 1', 'pay 1'])
    const { items } = await listDeadLetters(shop.direct)
    expect(items.find(({ key }) => key === '1')?.reason).toContain('ResourceNotFoundException, table payments')

    shop.fake.createTable({
      TableName: 'payments',
      KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
      AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'S' }],
    })
    await redrive(shop.direct, { select: { all: true }, ...ANN })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 4'])
  })

  it('ends in a dead letter in a worker', async () => {
    const kit = openWiredWorkers()
    kit.wire.always(COMMIT, denied)
    await kit.write({ data: 'a' })
    const worker = kit.start([kit.handler('pay', (_, ctx) => ctx.commit(PAYMENT), { maxAttempts: 3 })])
    await kit.until(() => kit.isDead('a'))
    await worker.stop()
    expect([kit.runs.length, kit.row('a')?.['failure']?.S]).toEqual([3, NAMES_BOTH])
  })

  it('is `exhausted` in `processOnce`', async () => {
    const kit = openWiredWorkers()
    kit.wire.always(COMMIT, denied)
    const { ledger, clock, logger } = kit.wired()
    const options = { consumer: 'c', handler: 'pay', eventId: 'a', maxAttempts: 1, clock, logger }
    const outcome = await kit.answered(processOnce(ledger, options, (ctx) => ctx.commit(PAYMENT)))
    expect(outcome).toMatchObject({ status: 'exhausted', reason: NAMES_BOTH })
  })
})

it.each(['ThrottlingException', 'InternalServerError'])('a commit that gets %s uses up no attempt', async (name) => {
  const shop = openShop()
  shop.consumer.always(COMMIT, refused(name))
  await shop.order([1])
  await shop.run(HOUR / 4)
  expect(shop.runs.length).toBeGreaterThan(3)
  expect(await shop.listed()).toEqual([])
})

it('a denial after a lost response uses up no attempt, because the first request may have succeeded', async () => {
  const shop = openShop()
  shop.consumer.once(COMMIT, refused('InternalServerError'))
  shop.consumer.always(COMMIT, denied)
  await shop.order([1])
  await shop.run(HOUR)
  expect([shop.runs.length, await shop.listed()]).toEqual([4, ['1 dead']])
})

it('a denial that 0.16.6 has stored as a wait is listed with its reason, and then gets all its attempts', async () => {
  const reason = 'waits because of AccessDeniedException (table payments), after the handler has run'
  const shop = openShop()
  shop.consumer.once(COMMIT, () => Promise.reject(awsError('ExpiredTokenException')))
  await shop.order([1])
  const { pk, sk } = shop.rows.items().find(({ failure }) => failure?.S?.startsWith('waits because of ')) ?? {}
  const update = { UpdateExpression: 'SET failure = :reason', ExpressionAttributeValues: { ':reason': { S: reason } } }
  const row = { TableName: shop.ledgerTable, Key: { pk, sk } as never }
  await shop.direct.dynamo.send(new UpdateItemCommand({ ...row, ...update }))

  expect((await listRetries(shop.direct)).items).toMatchObject([{ handler: 'c/pay', attempts: 0, reason }])
  expect(JSON.stringify((await readStatus(shop.direct)).handlers)).toContain(reason)

  shop.consumer.always(COMMIT, denied)
  await shop.run(HOUR)
  expect([shop.runs.length, await shop.listed()]).toEqual([4, ['1 dead']])
})
