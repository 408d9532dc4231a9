import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { itemKey, rowKey } from '../../../src/table/row.ts'
import { MINUTE } from '../../support/durations.ts'
import { openDrill } from './drill.ts'

const charge = ({ key }: { readonly key?: string }): void => {
  if (key === 'order/18') throw permanentError('The card has expired')
}

it("`show --group` lists a group's events with the state of each handler", async () => {
  const drill = await openDrill({
    payments: { handlers: [on('order.placed', 'charge', charge, { onDeadLetter: 'hold' })] },
    mail: { handlers: [on('order.placed', 'confirm', () => {})] },
  })
  const order = async (sequence: number): Promise<string> => {
    const id = await drill.write({ key: `order/${16 + sequence}`, group: 'customer-9', sequence })
    await drill.run(MINUTE)
    return id
  }
  await order(1)
  const dead = await order(2)
  await drill.type('pause mail/confirm --reason "new templates" --yes')
  drill.skip(MINUTE)
  await order(3)

  expect((await drill.type('show shop --group customer-9')).words).toMatch(
    /order\/17.* payments\/charge handled .*order\/18.* payments\/charge dead: .*card has expired.*order\/19.* mail\/confirm not started: paused payments\/charge parked .*3 events/,
  )
  expect((await drill.type('show shop order/19')).words).toContain('not finished by mail/confirm, payments/charge')

  const Key = itemKey(rowKey({ source: 'shop', group: 'customer-9', sequence: 2 }))
  await drill.system.dynamo.send(new DeleteItemCommand({ TableName: drill.system.outboxTable, Key }))
  const { words } = await drill.type('show shop --group customer-9 --limit 2')
  expect(words).toContain(`${dead} no row`)
  expect(words).toContain('dynamodb-outbox show shop --group customer-9 --after 2 --limit 2')
  expect(await drill.json('show shop --group customer-9 --after 2 --limit 2')).toMatchObject({
    events: [{ key: 'order/19' }],
  })
})
