import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/consumer/index.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { redrive } from '../../../src/ops/index.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { silent } from '../../support/setups/pipeline.ts'
import type { Service } from '../../support/setups/system.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

const dynamo = await startDynamo()
afterAll(dynamo.stop)

async function open(services: Record<string, Service>) {
  const world = await startSystemWithCli(dynamo.client, services)
  const type = async (line: string): Promise<string> => {
    const { code, out, err } = await runCommand([...line.split(' '), ...world.where])
    return `${out} ${err} exit ${code}`.replace(/[│\s]+/g, ' ')
  }
  return { ...world, type }
}

it('the redrive of a timed-out charge names its key, puts that danger first, and offers no replay', async () => {
  const timeout = Object.assign(new Error('no answer'), { name: 'TimeoutError' })
  const charge = on('order.placed', 'charge', ({ key }) => key === '1' && Promise.reject(timeout), {
    maxAttempts: 1,
    ...CONTINUE,
  })
  const { write, run, type } = await open({ billing: { handlers: [charge] } })
  for (const key of ['1', '2']) await write({ key, group: 'g' })
  await run()
  const plan = await type('redrive --all --out-of-order')
  expect(plan).toMatch(/An attempt timed out .* ago, so its call may have succeeded\. Last failure: TimeoutError/)
  expect(plan).toMatch(/! In billing\/charge, 1 event has an attempt that timed out.* idempotency keys.* exit 0$/)
  expect(plan).toMatch(
    /^1 dead letter would be.* order.placed shop 1 .*! In billing.*! Later events.* Add --yes to do it. exit 0$/,
  )
  expect(await type('dead-letters --each')).toContain('order.placed shop 1 ')
  const done = await type('redrive --all --out-of-order --yes')
  expect(done).toMatch(/^1 dead letter redriven.*! In billing.*! Later events.* Next: dynamodb-outbox dead-letters/)
  expect(done).toMatch(/! About to send .* may have succeeded: \S+ order.placed shop 1 exit 0$/)
  expect(done).toMatch(/An attempt timed out .* ago, so its call may have succeeded/)
  expect(done).not.toContain('TimeoutError')
  expect(done).not.toContain('charge: 1 dead')
  expect(plan + done).not.toContain('replay')
})

it('the redrive of a day-old dead letter warns of its age, and still exits with 0', async () => {
  const charge = on('order.placed', 'charge', () => Promise.reject(new TypeError('a bug')), { maxAttempts: 1 })
  const { write, run, type } = await open({ billing: { handlers: [charge] } })
  await write({ key: '1' })
  await run()
  expect(await type('redrive --all')).not.toContain('!')
  vi.useFakeTimers({ now: Date.now() + 26 * 60 * MINUTE, toFake: ['Date'], shouldAdvanceTime: true })
  onTestFinished(() => void vi.useRealTimers())
  const warned = /! In billing\/charge, 1 event first failed 1 d 2 h ago\..* exit 0$/
  expect(await type('redrive --all')).toMatch(warned)
  expect(await type('redrive --all --yes')).toMatch(warned)
})

it('`dead-letters` and `discard` select by type, and `redrive` does not', async () => {
  const pay = on(['order.placed', 'order.canceled'], 'pay', () => Promise.reject(permanentError('refused')), CONTINUE)
  const { write, run, type, system } = await open({ c: { handlers: [pay] } })
  const placed = await write({ group: 'g' })
  const canceled = await write({ group: 'g', type: 'order.canceled' })
  await run()
  const listed = async (flags: string) =>
    (await type(`dead-letters ${flags}`)).match(new RegExp(`${placed}|${canceled}`, 'g'))
  expect(await listed('--each --type order.placed')).toEqual([placed])
  expect(await listed('--limit 5 --type order.canceled --type other')).toEqual([canceled])
  for (const line of ['redrive --all', 'discard --type other', `discard ${placed} --related`])
    expect(await type(`${line} --type order.canceled --reason test --yes`)).toMatch(/--type.* exit 2$/)
  await expect(redrive(system, { select: { type: 'order.canceled' }, by: 'ann' })).rejects.toThrow('would reorder')
  expect(await type('discard --type order.canceled --reason test --yes')).toContain('1 dead letter discarded')
  expect(await listed('--each')).toEqual([placed])
})

it('errors name the flags, and not the options of the library', async () => {
  const { write, type } = await open({ c: { handlers: [on('order.placed', 'pay', () => {})] } })
  expect(await type('discard --group= --reason test')).toContain('error: --group must be')
  expect(await type('redrive --all --reason=')).toContain('error: --reason must be')
  expect(await type('dead-letters --after x')).toContain('error: --after must be the cursor of an earlier page')
  expect(await type(`forget ${await write({})} --yes`)).toContain('Or set --undelivered to')
})

it('`show`, `dead-letters` and `redrive` agree on a group with one dead and three parked events', async () => {
  const fail = () => Promise.reject(permanentError('refused'))
  const { write, run, type } = await open({
    c: { handlers: [on('order.placed', 'pay', fail, { onDeadLetter: 'hold' })] },
  })
  const id = await write({ group: 'g' })
  for (const key of ['2', '3', '4']) await write({ key, group: 'g' })
  await run()
  expect(await type('show shop --group g')).toContain('4 are not finished (1 dead, 3 parked).')
  expect(await type('dead-letters')).toContain('1 dead letter with 1 kind of failure, and 3 parked events.')
  const follow = '3 parked events follow in order'
  expect(await type(`redrive ${id}`)).toMatch(new RegExp(`1 dead letter would be redriven.* ${follow}`))
  expect(await type('redrive --failure other')).not.toContain('follow in order')
  expect(await type('discard --all --parked --reason test')).toContain('and 3 parked events would be discarded')
  expect(await type('redrive --group g')).toMatch(new RegExp(`1 dead letter and 3 parked events would be.* ${follow}`))
  expect(await type('redrive --group g --yes')).toContain('1 dead letter and 3 parked events redriven')
})

it('`show` says that an event of a new source was not sent to a handler, while other commands stay calm', async () => {
  const handlers = [on('order.placed', 'run', () => {})]
  const { system, clock, write, run, skip, type } = await open({ mail: { handlers }, billing: { handlers } })
  await write({ key: 'old' })
  await run()
  const queueOf = (n: number) =>
    createSqsPublisher({ client: system.sqs, queueUrl: system.consumers[n]?.queueUrl ?? '' })
  const options = { client: system.dynamo, tableName: system.outboxTable, clock, logger: silent }
  const sweep = (billed: string[]) =>
    createSweeper({
      ...options,
      routes: [
        { to: queueOf(0) },
        { source: billed, type: 'order.placed', to: queueOf(1) },
        { source: 'app', to: createFakeQueue('bus', clock) },
      ],
    })()
  await sweep(['shop'])
  for (const source of ['web', 'app']) await write({ source, key: 'new' })
  expect(await type('show web new')).toContain('It will not be sent to billing/run.')
  skip(3 * MINUTE)
  await sweep(['shop'])
  await run()

  expect(await type('show web new')).toContain(
    'It was not sent to billing/run. The routes to billing take order.placed only from the source shop, and not from web.',
  )
  expect(await type('show app new')).toMatch(
    /not sent directly to billing\/run\..* It went to bus, which may forward it/,
  )
  expect(await type('show shop old')).not.toContain('not sent')
  expect(await type('show shop new')).toMatch(/Event not found\. Its source may differ.* exit 2$/)
  expect(await type('status')).toMatch(/^(?!.*source).* exit 0$/)
  await sweep(['shop', 'web'])
  expect(await type('show web new')).toContain('The routes to billing take this source now, but did not then.')
})
