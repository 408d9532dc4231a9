import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { marshall } from '@aws-sdk/util-dynamodb'
import { expect, it } from 'vitest'
import { on } from '../../../src/handler/define/handler.ts'
import { GRACE_MS } from '../../../src/table/row.ts'
import { startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { LOCAL_REGION } from '../../../src/testing/lambda-events.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { silent } from '../../support/setups/pipeline.ts'

it('the relay and the sweeper both deliver outbox rows that another program wrote', async () => {
  await using aws = await startLocalAws({ speed: 5 })
  const queue = await aws.createQueue('orders', { deadLetter: true })
  const handled: unknown[] = []
  const lost = 'mine#lost'
  const faults = <Record>(records: Record[]) => records.filter((record) => !JSON.stringify(record).includes(lost))
  await aws.startRelay({ queue, logger: silent, mapping: { faults } })
  const reserve = on('order.placed', 'reserve', ({ id }) => handled.push(id))
  aws.startConsumer({ queue, name: 'stock', logger: silent, handlers: [reserve] })
  const put = (id: string, due: number) => {
    const body = JSON.stringify({ specversion: '1.0', id, source: '/old', type: 'order.placed', data: {} })
    const Item = marshall({ pk: id, sk: '1', id, shard: 'p#07', region: LOCAL_REGION, due, body })
    return aws.dynamo.send(new PutItemCommand({ TableName: aws.outboxTable, Item }))
  }
  await put('mine#1', aws.clock.now() + GRACE_MS)
  await waitFor(() => handled.length === 1)
  await put(lost, aws.clock.now() - 1)
  await aws.startSweeper({ queue, logger: silent }).run()
  await waitFor(() => handled.length === 2)
  await aws.idle()
  expect(handled).toEqual(['mine#1', lost])
})
