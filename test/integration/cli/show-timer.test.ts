import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { itemKey, rowKey } from '../../../src/table/row.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { runCommand } from '../../support/command-line.ts'

it.each<[string, string | undefined]>([
  ['without a key', undefined],
  ['with a key', 'k'],
])("`show --timer` finds a timer's event %s, even after its outbox row has expired", async (_, key) => {
  await using aws = await startLocalAws()
  const local = { ...aws.env, AWS_ENDPOINT_URL: aws.address.sqsEndpoint, AWS_EC2_METADATA_DISABLED: 'true' }
  for (const [name, value] of Object.entries(local)) vi.stubEnv(name, value)
  onTestFinished(() => void vi.unstubAllEnvs())
  const queue = await aws.createQueue('shop', { deadLetter: true })
  await aws.startRelay({ queue })
  aws.startConsumer({ queue, name: 'shop', handlers: [on('t', 'note', () => {})] })
  const { transact } = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const env = { ...aws.env, QUEUE_URL: queue.url, DEAD_LETTER_QUEUE_URL: queue.deadLetterUrl ?? '' }
  const show = () => runCommand(['show', 'shop', '--timer', 'unpaid', '--json'], env)
  const remove = (TableName: string, at: { pk: string; sk: string }) =>
    aws.dynamo.send(new DeleteItemCommand({ TableName, Key: itemKey(at) }))

  const event = { source: 'shop', type: 't', key, data: 1 }
  const { events } = await transact({ events: [{ ...event, timer: 'unpaid', deliverAt: Date.now() }] })
  const id = events[0]?.id ?? ''
  await aws.idle()
  await remove(aws.outboxTable, rowKey({ source: 'shop', key: key ?? id }))
  // With the row deleted, an unrelated event can reuse the key. `show` must not mistake it for the timer's event.
  await transact({ events: [{ ...event, deliverAt: Date.now() + 3_600_000 }] })

  const handled = { id, handlers: [{ status: 'done' }] }
  expect(JSON.parse((await show()).out)).toMatchObject(handled)

  await transact({ cancels: [{ source: 'shop', timer: 'unpaid' }] })
  if (key === undefined) expect(JSON.parse((await show()).out)).toMatchObject(handled)
  await remove(aws.ledgerTable, { pk: id, sk: 'shop/note' })
  expect((await show()).err).toContain('No event is scheduled under this timer')
})
