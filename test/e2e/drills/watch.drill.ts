import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { on, retryLater } from '../../../src/consumer/index.ts'
import { type Pulse, readPulse } from '../../../src/ops/status/status.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { consumerAlarm, goesOff, type Periods } from '../../support/cdk/queue-alarms.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { through } from '../../support/faults/through.ts'
import { createRecorder, LATER } from '../../support/setups/lossy-system.ts'
import { openDrill } from './drill.ts'

it('the MessagesStuck alarm fires while a consumer cannot access the ledger table', async () => {
  const { handler, runs } = createRecorder()
  const drill = await openDrill({ shop: { handlers: [handler('pay')] } }, { fifo: false })
  const client = through(drill.system.dynamo, () => Promise.reject(awsError('AccessDeniedException')))
  drill.deploy({ client })
  const id = await drill.write({ key: '1' })

  const alarm = consumerAlarm('MessagesStuck', { fifo: false })
  const periods: Periods[number][] = []
  const watch = async (): Promise<boolean> => {
    const before = runs.length
    await drill.run(5 * MINUTE)
    const [{ queue }] = (await readPulse(drill.system)).consumers as [Pulse['consumers'][number]]
    periods.push({
      ApproximateNumberOfMessagesNotVisible: queue.inFlight,
      NumberOfMessagesDeleted: runs.length - before,
    })
    return goesOff(alarm, periods)
  }
  for (const isOn of [false, false, false, false, true]) expect(await watch()).toBe(isOn)
  const { words } = await (await drill.read('operate/runbook.md#messagesstuck'))('status', 1)
  expect(words).toMatch(new RegExp(`! shop has 1 message in flight, and has not finished ${id}.*ledger unavailable`))
  expect(drill.logs).toContainEqual(expect.objectContaining({ message: 'ledger unavailable' }))

  drill.deploy()
  expect(await watch()).toBe(false)
  expect(runs).toEqual(['pay 1'])
  await drill.type('status')
})

it('an event that waits after a long `retryLater` fires OldestMessage, and then runs without an operator', async () => {
  let calls = 0
  const pay = on('order.placed', 'pay', () => {
    if (++calls === 1) throw retryLater({ seconds: '3600', reason: 'Too many requests' })
  })
  const drill = await openDrill({ shop: { handlers: [pay] } })
  await drill.write({ key: '1' })
  await drill.run(25 * MINUTE)
  expect(goesOff(consumerAlarm('OldestMessage', {}), [{ ApproximateAgeOfOldestMessage: 25 * 60 }])).toBe(true)

  const { words } = await (await drill.read('operate/runbook.md#oldestmessage'))('status', 1)
  expect(words).toMatch(/Too many requests.*shop\/pay has 1 waiting event/)
  expect((await drill.type('list --state retrying')).words).toMatch(/shop\/pay, waiting, next try \d{4}-/)

  await drill.run(40 * MINUTE)
  expect(calls).toBe(2)
  await drill.type('status')
})

it('`status` keeps reporting a lost event until an operator acknowledges the loss with `verify --accept`', async () => {
  const drill = await openDrill({ shop: { handlers: [createRecorder().handler('pay')] } })
  await drill.write({ key: 'handled' })
  await drill.run()
  const id = await drill.write({ key: 'lost' })
  await drill.relayPending()
  drill.queue.purge()
  for (const ms of [LATER, 22 * DAY]) {
    drill.skip(ms)
    await runVerifier(drill.system, { until: drill.clock.now() + MINUTE, queueUrls: [drill.queue.url] })
    expect((await drill.type('status', 1)).words).toContain(`1 unaccounted event, such as ${id} in shop`)
  }
  await (await drill.read('operate/runbook.md#unverified'))('verify --accept', 1, 'dry')
  const { dynamo, outboxTable: TableName } = drill.system
  await dynamo.send(new DeleteItemCommand({ TableName, Key: { pk: { S: 'K#shop/lost' }, sk: { S: '-' } } }))
  expect((await drill.type(`show ${id}`)).words).toMatch(/state lost .*type order.placed sent /)
  await drill.type('verify --accept --reason entered --yes')
  expect((await drill.type('status')).words).toContain('0 unaccounted')
})
