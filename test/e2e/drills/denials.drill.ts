import { CreateTableCommand } from '@aws-sdk/client-dynamodb'
import { SNSClient } from '@aws-sdk/client-sns'
import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createSnsPublisher } from '../../../src/destination/publishers/sns-publisher.ts'
import type { DeadLetters } from '../../../src/ops/index.ts'
import { createSweeper } from '../../../src/relay/index.ts'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { upTo } from '../../support/up-to.ts'
import { openDrill } from './drill.ts'
import { createProvider } from './provider.ts'

const NAMES = { 'shop/send-confirmation': 'shop/charge' }

it('a denied commit ends in dead letters that name its table, and a redrive finishes them', async () => {
  const charges: unknown[] = []
  const charge = on('order.placed', 'charge', async ({ id, key }, { commit }) => {
    charges.push(key)
    await commit([{ Put: { TableName: 'payments', Item: { pk: { S: id }, sk: { S: '-' } } } }])
  })
  const drill = await openDrill({ shop: { handlers: [charge] } })
  const { dynamo } = drill.system
  await dynamo.send(new CreateTableCommand(createTableInput('payments', LEDGER_TABLE)))
  dynamo.middlewareStack.add(
    (next) => (args) =>
      JSON.stringify(args.input).includes('"TableName":"payments"')
        ? Promise.reject(awsError('AccessDeniedException'))
        : next(args),
    { name: 'deny' },
  )
  const keys = upTo(9).map((n) => `order/${n}`)
  for (const key of keys) await drill.write({ key, group: key })
  await drill.run(20 * MINUTE)
  expect(charges).toHaveLength(8 * keys.length)

  const page = await drill.read('operate/runbook.md#a-commit-is-denied', NAMES)
  expect((await page('dead-letters', 1)).words).toContain('refused the commit (AccessDeniedException, table payments)')
  const { items }: DeadLetters = await drill.json('dead-letters --each', 1)
  await drill.type(`discard ${items[0]?.id} --handler shop/charge --reason charged --yes`)
  dynamo.middlewareStack.remove('deny')
  charges.length = 0
  await drill.type('redrive --handler shop/charge --yes')
  await drill.run(15 * MINUTE)
  expect(charges.sort()).toEqual(keys.filter((key) => key !== items[0]?.key))
  await drill.type('status')
  // Under traffic, the queue always has a new event, which the check must not report.
  await drill.write({ key: 'queued' })
  await drill.relayPending()
  await (await drill.read('operate/runbook.md#check-for-lost-events'))('verify')
})

it('`status` names a topic whose KMS key denies the relay', async () => {
  const drill = await openDrill({ shop: { handlers: [createProvider().handler('pay')] } })
  let isDenied = true
  const sns = Object.assign(new SNSClient({ region: 'eu-central-1' }), {
    send: async ({ input }: { readonly input: { readonly PublishBatchRequestEntries: readonly object[] } }) =>
      isDenied
        ? Promise.reject(awsError('KMSAccessDeniedException'))
        : { Successful: input.PublishBatchRequestEntries },
  })
  const to = createSnsPublisher({ client: sns, topicArn: 'arn:aws:sns:eu-central-1:123456789012:orders' })
  const { dynamo: client, outboxTable: tableName } = drill.system
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const sweep = createSweeper({ client, tableName, routes: [{ to }], clock: drill.clock, logger })
  drill.useOwnSweeper()
  for (const n of upTo(5)) await drill.write({ key: `order/${n}` })
  drill.skip(13 * MINUTE)
  await sweep({}, { getRemainingTimeInMillis: () => MINUTE })
  const { words } = await (await drill.read('operate/runbook.md#oldestpending'))('status', 1)
  expect(words).toMatch(/! a pending event is overdue .* could not send to \S*orders \(KMSAccessDenied\)/)

  isDenied = false
  drill.skip(MINUTE)
  await sweep({}, { getRemainingTimeInMillis: () => MINUTE })
  expect((await drill.type('status')).words).not.toContain('KMS')
})
