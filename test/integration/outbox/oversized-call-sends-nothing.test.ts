import { expect, it } from 'vitest'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createWire } from '../../support/faults/wire.ts'
import { fastClient } from '../../support/services/fast-client.ts'

const deliverAt = new Date(Date.now() + 3_600_000)

it.for<[string, number, (name: string) => Partial<NewEvent>]>([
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
      await expect(write(count)).rejects.toMatchObject({ code: 'INVALID_TRANSACTION' })
    expect(wire.requests).toEqual([])
    expect((await write(most)).events).toHaveLength(most)
  },
)
