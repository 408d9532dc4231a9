import { GetQueueUrlCommand } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { verify } from '../../../src/ops/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'

it('`verify` checks each consumer only for the events that were routed to it', async () => {
  await using aws = await startLocalAws()
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => void [vi.unstubAllEnvs(), warn.mockRestore()])
  const takes = { payment: ['placed'], mail: ['placed', 'shipped'] }
  await aws.deliverTo(
    ...Object.entries(takes).map(([name, types]) =>
      createConsumer({ name, handlers: [on(types, 'run', () => {})], ignore: ['viewed'] }),
    ),
  )
  const events = ['placed', 'shipped', 'viewed', 'unheard'].map((type) => ({ source: 'shop', type, data: {} }))
  await createOutbox({ client: aws.dynamo, tableName: aws.outboxTable }).transact({ events })
  await aws.idle()

  const { dynamo, sqs, clock, outboxTable, ledgerTable } = aws
  const consumers = await Promise.all(
    Object.keys(takes).map(async (name, n) => {
      const { QueueUrl: queueUrl = '' } = await sqs.send(
        new GetQueueUrlCommand({ QueueName: `consumer-${n + 1}.fifo` }),
      )
      return { name, ledgerTable, queueUrl, deadLetterQueueUrl: queueUrl.replace('.fifo', '-dead.fifo') }
    }),
  )
  const result = await verify(
    { dynamo, sqs, clock, outboxTable, consumers },
    { afterSeconds: 0, onEstimate: () => true },
  )
  expect(result).toMatchObject({ ok: true, checked: 3, unaccounted: 0, unknownBecause: { 'other-destination': 1 } })
})
