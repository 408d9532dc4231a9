import { DeleteItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import type { Handler } from '../../../src/consumer/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { createRecorder, LATER } from '../../support/setups/lossy-system.ts'
import { openDrill } from './drill.ts'

/* Each drill loses events in another way. `verify` names them, and its repair runs these and no others. */

async function open(handlers: readonly Handler[], runs: string[]) {
  const drill = await openDrill({ shop: { handlers } })
  const send = async (key: string, group?: string): Promise<string> => {
    const id = await drill.write({ key, group })
    await drill.relayPending()
    return id
  }
  const repair = async (ids: readonly string[], expected: readonly string[]): Promise<void> => {
    runs.length = 0
    const { words } = await drill.type('verify', 1)
    expect(words).toContain(`: ${ids.length} unaccounted.`)
    for (const id of ids) expect(words).toContain(id)
    await drill.type('verify --repair --yes')
    await drill.run(20 * MINUTE)
    expect(runs.toSorted()).toEqual(expected.toSorted())
  }
  const expectOk = async (): Promise<void> =>
    expect(await drill.json('verify')).toMatchObject({ ok: true, unaccounted: 0, waiting: 0, unknown: 0, skipped: {} })
  return { ...drill, send, repair, expectOk }
}

it('`verify` finds and resends the events that were lost when a queue was purged', async () => {
  const { handler, runs } = createRecorder()
  const drill = await open([handler('reserve-stock'), handler('send-confirmation')], runs)
  await drill.send('1')
  await drill.run()
  const ids = [await drill.send('2'), await drill.send('3')]
  drill.queue.purge()
  await drill.send('4')
  await drill.run(LATER)
  await drill.repair(ids, ['reserve-stock 2', 'reserve-stock 3', 'send-confirmation 2', 'send-confirmation 3'])
  await drill.expectOk()
})

it('a plain `verify` notices a purge that nobody knows of, and the commands that it prints lead to the repair', async () => {
  const { handler, runs } = createRecorder()
  const drill = await open([handler('pay')], runs)
  const lastCommand = ({ out }: { readonly out: string }): string =>
    /dynamodb-outbox (.*?) --outbox-table.*\n$/.exec(out)?.[1] ?? expect.fail(out)
  await drill.send('before')
  await drill.run()
  const keys = Array.from({ length: 6 }, (_, n) => `order/${n}`)
  for (const key of keys) await drill.send(key)
  drill.skip(10 * MINUTE)
  expect((await drill.type('verify')).words).not.toContain('may be lost')
  drill.queue.purge()

  const first = await drill.type('verify', 1)
  expect(first.words).toMatch(
    /^Nothing was looked up.* ! shop has not finished 6 recent events, but its queue has 0 messages/,
  )
  const listed = await drill.type(lastCommand(first), 1)
  for (const key of keys) expect(listed.words).toContain(key)
  const repaired = await drill.type(`${lastCommand(listed)} --yes`)
  await drill.run()
  expect(runs.toSorted()).toEqual(['before', ...keys].map((key) => `pay ${key}`))
  expect((await drill.type(lastCommand(repaired))).words).toMatch(/^Every event is accounted for/)
})

it('`verify` finds and resends a redriven dead letter that was lost in a queue purge', async () => {
  const { handler, runs, refusing } = createRecorder()
  const drill = await open([handler('pay'), handler('mail')], runs)
  refusing.add('mail 1')
  const id = await drill.send('1')
  await drill.run(MINUTE)
  refusing.clear()
  await drill.type('redrive --all --yes')
  drill.queue.purge()
  await drill.run(LATER)
  await drill.repair([id], ['mail 1'])
  await drill.expectOk()
})

it('`verify` does not resend events that were handled before their handler was renamed', async () => {
  const { handler, runs } = createRecorder()
  const drill = await open([handler('confirm')], runs)
  for (const key of '12345') await drill.send(key)
  await drill.run(MINUTE)
  drill.deploy({ handlers: [handler('notify')] })
  await drill.send('6')
  await drill.run(MINUTE)
  const id = await drill.send('7')
  drill.queue.purge()
  await drill.run(LATER)
  await drill.repair([id], ['notify 7'])
  await drill.expectOk()
})

it('`verify` resends the events that a paused handler missed because a rollback temporarily removed the handler', async () => {
  const { handler, runs } = createRecorder()
  const drill = await open([handler('pay'), handler('mail')], runs)
  await drill.send('before')
  await drill.run(MINUTE)
  await drill.type('pause shop/mail --yes')
  await drill.run(MINUTE)
  const keys = Array.from({ length: 20 }, (_, n) => String(n))
  const ids: string[] = []
  for (const key of keys) ids.push(await drill.send(key))
  await drill.run()
  drill.deploy({ handlers: [handler('pay')] })
  await drill.run(10 * MINUTE)
  drill.deploy()
  await drill.type('resume shop/mail --yes')
  await drill.run(LATER)
  await drill.repair(
    ids,
    keys.map((key) => `mail ${key}`),
  )
  await drill.expectOk()
})

it('`verify` resends an event that was never retried because a rollback temporarily removed its handler', async () => {
  const { handler, runs, retrying } = createRecorder()
  const drill = await open([handler('pay'), handler('mail')], runs)
  retrying.add('mail 1')
  const id = await drill.send('1')
  await drill.run(MINUTE)
  drill.deploy({ handlers: [handler('pay')] })
  await drill.run(4 * HOUR + LATER)
  expect((await drill.type('status', 1)).words).toMatch(
    /shop\/mail is no longer deployed, and has 1 unfinished event.* Follow "Roll back"/,
  )
  retrying.clear()
  drill.deploy()
  await drill.repair([id], ['mail 1'])
  await drill.expectOk()
})

it('`verify` resends the events that expired from SQS while the consumer was down for 15 days', async () => {
  const { handler, runs } = createRecorder()
  const drill = await open([handler('pay')], runs)
  const ids: string[] = []
  for (let day = 0; day < 16; day += 1) {
    if (day > 0) drill.skip(DAY)
    ids.push(await drill.send(String(day)))
  }
  await drill.run(LATER)
  expect(runs).toHaveLength(14)
  await drill.repair(ids.slice(0, 2), ['pay 0', 'pay 1'])
  await drill.expectOk()
})

it.each([
  ['once the consumer can record its handlers', true],
  ['while the consumer cannot record its handlers', false],
])('a repair runs no old event again %s', async (_, isGranted) => {
  const { handler, runs } = createRecorder()
  const drill = await open([handler('pay')], runs)
  const { dynamo } = drill.system
  const { tableName: TableName } = drill.ledger
  const send = async (command: unknown, options?: object): Promise<unknown> => {
    const { pk, sk } = (command instanceof UpdateItemCommand && command.input.Key) || {}
    // Without its list of versions, the consumer would run nothing.
    if (pk?.S === 'manifests' && !sk?.S?.startsWith('! versions'))
      throw Object.assign(new Error('not authorized'), { name: 'AccessDeniedException' })
    return dynamo.send(command as never, options)
  }
  drill.deploy({ client: Object.assign(Object.create(dynamo), { send }) })
  await drill.send('old')
  await drill.run(MINUTE)
  expect(JSON.stringify(drill.logs)).toContain('the list of handlers was not stored')

  // The DynamoDB emulator does not apply TTL. The outbox keeps its row, as with a long `keepRelayed`.
  drill.skip(31 * DAY)
  for (const { pk, sk, expires } of await drill.scan(TableName))
    if (Number(expires?.N) * 1000 < drill.clock.now())
      await dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } as never }))
  if (isGranted) drill.deploy()
  await drill.send('new')
  await drill.run(MINUTE)

  await drill.type('verify --repair --yes', isGranted ? 0 : 1)
  await drill.run(MINUTE)
  expect(runs).toEqual(['pay old', 'pay new'])
})

it('`verify --accept` acknowledges an event as lost after its handler was removed on purpose', async () => {
  const { handler, runs, retrying } = createRecorder()
  const drill = await open([handler('pay'), handler('mail')], runs)
  retrying.add('mail 1')
  await drill.send('1')
  await drill.run(MINUTE)
  drill.deploy({ handlers: [handler('pay')] })
  await drill.run(4 * HOUR + LATER)
  expect((await drill.type('verify --accept --reason removed --yes')).words).toContain('1 delivery accepted')
  await drill.expectOk()
})
