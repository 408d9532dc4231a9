import { expect, it } from 'vitest'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createWire } from '../../support/faults/wire.ts'
import { proves } from '../../support/project/cases.ts'
import { fastClient } from '../../support/services/fast-client.ts'

const deliverAt = new Date(Date.now() + 3_600_000)

it.for<[string, number, (name: string) => Partial<NewEvent>]>([
  ['nothing more', 100, () => ({})],
  ['the same group', 99, () => ({ group: 'g' })],
  ['the same group and a key', 49, (key) => ({ group: 'g', key })],
  ['a group, a key and a later time', 100, (group) => ({ group, key: group, deliverAt })],
  ['a group', 50, (group) => ({ group })],
  ['a group and a key', 33, (group) => ({ group, key: group })],
  ['a timer', 33, (timer) => ({ timer, deliverAt })],
])(
  'if each event has %s, `transact` rejects more than %i events without calling DynamoDB',
  async ([, most, namesOf]) => {
    const [fake, wire] = [createFakeDynamo(), createWire()]
    const outbox = createOutbox({ client: wire.tap(fastClient(fake)), tableName: fake.outboxTable })
    const write = (length: number) =>
      outbox.transact({
        events: Array.from({ length }, (_, n) => ({ source: 'shop', type: 't', data: n, ...namesOf(`n${n}`) })),
      })
    for (const count of [most + 1, 1000])
      await expect(write(count)).rejects.toMatchObject({
        code: 'INVALID_TRANSACTION',
        message: expect.stringContaining(`it has room for ${most} such events.`),
      })
    expect(wire.requests).toEqual([])
    expect((await write(most)).events).toHaveLength(most)
  },
)

it('`transact` accepts 100 actions, and counts 101 by their kind', proves('transaction-limits'), async () => {
  const fake = createFakeDynamo()
  const outbox = createOutbox({ client: fastClient(fake), tableName: fake.outboxTable })
  const write = (length: number) =>
    outbox.transact({
      writes: Array.from({ length }, (_, n) => ({
        Put: { TableName: fake.outboxTable, Item: { pk: { S: `item-${n}` }, sk: { S: '-' } } },
      })),
      events: [
        { source: 'shop', type: 't', data: 1, group: 'g', key: 'k' },
        { source: 'shop', type: 't', data: 2, timer: 'set', deliverAt },
      ],
      cancels: [
        { source: 'shop', key: 'old' },
        { source: 'shop', timer: 'cleared' },
      ],
    })

  await expect(write(92)).rejects.toThrow(
    'Not sent: 92 for writes + 2 for events + 1 for their groups + 1 for their keys + 2 for their timer names + 3 for cancels = 101 actions. A transaction can have at most 100, so it has room for 1 such event, with 46 writes each. Split the work into several transactions, which are not atomic together. Each needs an event with its own key, and the same items in a retry.',
  )
  expect((await write(91)).events).toHaveLength(2)
})
