import { GetQueueAttributesCommand } from '@aws-sdk/client-sqs'
import { expect, it } from 'vitest'
import { pause } from '../../../src/ops/index.ts'
import { createFakeSqs, startLocalAws } from '../../../src/testing/index.ts'
import { DAY } from '../../support/durations.ts'

it.each([
  [14, {}],
  [4, { MessageRetentionPeriod: '345600' }],
])("`pause` gives the kit's queue a deadline of %i days if its attributes are %j", async (days, attributes) => {
  await using aws = await startLocalAws()
  const { url: queueUrl, deadLetterUrl = '' } = await aws.createQueue('shop', { deadLetter: true, attributes })
  const consumers = [{ name: 'shop', ledgerTable: aws.ledgerTable, queueUrl, deadLetterQueueUrl: deadLetterUrl }]

  const { pauses } = await pause({ dynamo: aws.dynamo, sqs: aws.sqs, consumers }, { name: 'shop', by: 'ann' })

  expect(pauses.map(({ deadline = 0, operator }) => deadline - (operator?.since ?? 0))).toEqual([days * DAY])
})

it("the kit's queue keeps a message beyond the retention that it reports", async () => {
  await using aws = await startLocalAws()
  const queue = aws.queue((await aws.createQueue('shop', { fifo: false })).url)
  queue.accept({ MessageBody: 'waiting' })

  await aws.advanceTime(15 * DAY)

  expect(queue.depth().visible).toBe(1)
})

it('both queues of createFakeSqs report the retention of a deployed queue', async () => {
  const { client, queueUrl, deadLetterUrl } = createFakeSqs()
  for (const QueueUrl of [queueUrl, deadLetterUrl]) {
    const read = new GetQueueAttributesCommand({ QueueUrl, AttributeNames: ['MessageRetentionPeriod'] })
    expect((await client.send(read)).Attributes).toEqual({ MessageRetentionPeriod: '1209600' })
  }
})
