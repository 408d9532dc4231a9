import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { replay } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import type { Service } from '../../support/setups/system.ts'
import { openDrill } from './drill.ts'

/* Commands that must not report a success that they have not checked. `runs` has `<handler> <key>` for each good run. */

const MISSING = 'replay --missing --source shop --handler shop/pay --yes'

async function open(others: Record<string, Service> = {}) {
  const runs: string[] = []
  const broken = new Set<string>()
  const handler = (name: string) =>
    on('order.placed', name, ({ key = '' }) => {
      if (broken.has(key)) throw permanentError('refused')
      runs.push(`${name} ${key}`)
    })
  const drill = await openDrill({ shop: { handlers: [handler('pay')] }, ...others })
  const order = async (keys: readonly string[], group?: string): Promise<void> => {
    for (const key of keys) await drill.write({ key, ...(group && { group }) })
    await drill.run(MINUTE)
  }
  return { ...drill, runs, broken, handler, order }
}

it('`replay` lists the known handlers and sends nothing when the handler name is misspelled', async () => {
  const drill = await open()
  await drill.order(['1', '2'], 'customer-9')
  for (const flags of ['', '--scan'])
    expect((await drill.type(`replay --source shop --handler shop/pya ${flags}`)).words).toContain(
      'Known handlers: shop/pay',
    )

  const consumers = drill.system.consumers.map((one) => ({ ...one, handlers: ['shop/pay'] }))
  const typo = { source: 'shop', handlers: ['shop/pya'], by: 'ann', onEstimate: () => true }
  await expect(replay({ ...drill.system, consumers }, typo)).rejects.toThrow(
    'Known handlers: shop/pay. Nothing was sent.',
  )
  await drill.order(['3'], 'customer-9')
  expect(drill.runs).toEqual(['pay 1', 'pay 2', 'pay 3'])
  expect((await drill.type('status')).words).toContain('Nothing needs attention.')
})

it('`status` reports an interrupted replay, and prints the command that resumes it', async () => {
  const drill = await open()
  await drill.order(['1', '2', '3'], 'customer-9')
  const stop = new AbortController()
  const selection = { source: 'shop', handlers: ['shop/pay'], by: 'bob', force: true, onEstimate: () => true }
  await replay(
    { ...drill.system, clock: drill.clock },
    { ...selection, signal: stop.signal, onSent: () => stop.abort() },
  )
  await drill.run(DAY)
  expect(drill.runs.at(-1)).toBe('pay 1')

  const { words } = await drill.type('status')
  const [, command = ''] =
    /replay that bob began .* is not finished.* dynamodb-outbox (replay .*?) --outbox-table/.exec(words) ?? []
  await drill.type(`${command} --yes`)
  await drill.run(MINUTE)
  expect(drill.runs.slice(3)).toEqual(['pay 1', 'pay 2', 'pay 3'])
  expect((await drill.json('status')).notes).toEqual([])
})

it('`forget` does not warn that data may remain in a queue that the erased event was never sent to', async () => {
  const track = on('parcel.lost', 'track', () => Promise.reject(retryLater({ seconds: 3600 })))
  const drill = await open({ parcels: { handlers: [track] } })
  await drill.write({ key: '1', data: { name: 'Carla Diaz' } })
  await drill.run(5 * DAY)
  await drill.write({ type: 'parcel.lost', key: 'unrelated' })
  await drill.run(MINUTE)
  expect(await drill.json('forget shop 1 --yes')).not.toHaveProperty('remains')
  expect(await drill.search('Carla Diaz')).toEqual([])
})

it('`replay --missing` tells the operator to run `redrive` again when a redriven dead letter was lost in a queue purge', async () => {
  const drill = await open()
  drill.broken.add('1')
  await drill.order(['1'])
  drill.broken.clear()
  await drill.type('redrive --all --yes')
  drill.queue.purge()
  await drill.run(10 * MINUTE)
  expect((await drill.type(MISSING)).words).toMatch(/Not sent: 1 redriven dead letter .* run `redrive` again/)
  await drill.type('redrive --all --yes')
  await drill.run(MINUTE)
  expect(drill.runs).toEqual(['pay 1'])
})

it('`replay --missing` keeps the events that a renamed handler has finished under its old name', async () => {
  const drill = await open()
  await drill.order(['1', '2', '3', '4', '5'])
  await drill.run(DAY)
  drill.deploy({ handlers: [drill.handler('charge')] })
  await drill.order(['6'])
  await drill.write({ key: '7' })
  await drill.relayPending()
  drill.queue.purge()
  const line = 'replay --missing --source shop --handler shop/charge'
  expect((await drill.type(`${line} --scan`, 1)).words).toMatch(
    /Kept 5 events.* shop\/pay has already handled 5 events, and may be another name of shop\/charge/,
  )
  expect((await drill.type(`${line} --from 2h --yes`)).words).not.toContain('another name')
  await drill.run(MINUTE)
  expect(drill.runs.slice(5)).toEqual(['charge 6', 'charge 7'])
})

it('`replay --missing` warns that it cannot check events whose outbox rows have expired', async () => {
  const drill = await open()
  await drill.order(['before'])
  for (let day = 0; day < 30; day++) {
    drill.skip(day === 0 ? MINUTE : DAY)
    await drill.write({ key: `day-${day}` })
    await drill.relayPending()
  }
  await drill.run(MINUTE)
  expect(drill.runs).toHaveLength(1 + 14)
  const { dynamo, outboxTable: TableName } = drill.system
  // Deletes the expired rows, as DynamoDB's TTL would.
  for (const { pk, sk, expires } of await drill.scan(TableName))
    if (pk && sk && Number(expires?.N) * 1000 < drill.clock.now())
      await dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
  const { words } = await drill.type(MISSING)
  expect(words).toMatch(/waited 20 d.* Earlier ones may be lost.* Not checked: events delivered before/)
})
