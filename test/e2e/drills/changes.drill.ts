import { expect, it } from 'vitest'
import { z } from 'zod'
import { type Handled, type Handler, type HandlerOptions, on, permanentError } from '../../../src/consumer/index.ts'
import { defineEvent } from '../../../src/index.ts'
import { createSweeper } from '../../../src/relay/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { openDrill } from './drill.ts'

/* Drills for the commands of docs/guides/changes.md. `runs` has `<handler> <key>` for each run that succeeded. */

const PAST_AN_HOUR = 70 * MINUTE
const LONG_RETRY = { backoff: { firstSeconds: 600 } }

function createHandlers() {
  const runs: string[] = []
  const handler = (name: string, type: Handled = 'order.placed', options: HandlerOptions = {}): Handler =>
    on(type, name, ({ key }) => void runs.push(`${name} ${key}`), options)
  /**
   * Creates a handler that throws a permanent error for the event with the key `dead`, and a retryable error for the
   * key `retrying`.
   */
  const failing = (name: string, type = 'order.placed'): Handler => {
    const handle = ({ key }: { readonly key?: string }): void => {
      if (key === 'dead') throw permanentError('refused')
      if (key === 'retrying') throw new Error('down')
      runs.push(`${name} ${key}`)
    }
    return on(type, name, handle, LONG_RETRY)
  }
  return { runs, handler, failing }
}

async function open(section: string, handlers: readonly Handler[], names: Record<string, string> = {}) {
  const drill = await openDrill({ shop: { handlers } })
  const release = (version: Parameters<typeof drill.deployRoutes>[0]): void => {
    drill.deployRoutes(version)
    drill.deploy(version)
  }
  const expectCalm = async (): Promise<void> =>
    expect((await drill.type('status')).words).toContain('Nothing needs attention.')
  // The page prints each redrive as a dry run.
  const next = await drill.read(`guides/changes.md#${section}`, { redrive: 'redrive --yes', ...names })
  return { ...drill, release, expectCalm, next }
}

it('`redrive` delivers events that became dead letters because their handler was not deployed yet', async () => {
  const { runs, handler } = createHandlers()
  const before = [handler('pay')]
  const after = { handlers: [...before, handler('track', 'parcel.lost')] }
  const drill = await open('add-a-type', before)
  const lose = (key: string) => drill.write({ type: 'parcel.lost', key })
  await lose('long-before-its-route')
  await drill.run(PAST_AN_HOUR)
  await drill.run()
  await lose('before-its-route')
  await drill.run(30 * MINUTE)
  drill.deployRoutes(after)
  await drill.run(20 * MINUTE)
  await lose('just-before-its-handler')
  await drill.run(2 * MINUTE)
  drill.deploy(after)
  await drill.run(10 * MINUTE)
  expect(runs).toEqual(['track just-before-its-handler'])

  await drill.next('redrive --handler shop/-')
  await drill.run(MINUTE)
  await drill.next('redrive --handler relay')
  await drill.run(MINUTE)
  expect(runs.slice(1)).toEqual(['track before-its-route', 'track long-before-its-route'])
  await drill.expectCalm()
})

it('`replay` backfills a newly added handler with past events', async () => {
  const { runs, handler } = createHandlers()
  const drill = await open('add-a-handler', [handler('pay')], { 'shipping/prepare-parcel': 'shop/index' })
  for (const key of ['1', '2']) await drill.write({ key, group: 'g' })
  await drill.run()
  await drill.write({ key: '3', group: 'g' })
  await drill.relayPending()
  drill.release({ handlers: [handler('pay'), { ...handler('index'), replayable: true }] })
  await drill.run(MINUTE)
  expect(runs.splice(0).sort()).toEqual(['index 3', 'pay 1', 'pay 2', 'pay 3'])

  await drill.next('replay')
  await drill.run(MINUTE)
  expect(runs).toEqual(['index 1', 'index 2', 'index 3'])
})

it('renaming a handler loses neither retrying events nor dead letters', async () => {
  const { runs, handler, failing } = createHandlers()
  const drill = await open('rename-a-handler', [failing('confirm')])
  for (const key of ['done', 'dead', 'retrying']) await drill.write({ key })
  await drill.run(MINUTE)
  drill.release({ handlers: [handler('send-confirmation')] })
  await drill.next('redrive --handler shop/confirm --as')
  await drill.run(20 * MINUTE)
  await drill.next('redrive --handler shop/send-confirmation')
  await drill.run(MINUTE)
  await drill.next('discard')
  expect(runs).toEqual(['confirm done', 'send-confirmation dead', 'send-confirmation retrying'])
  await drill.expectCalm()
})

it('splitting a handler gives its retrying events and dead letters to both parts', async () => {
  const { runs, handler, failing } = createHandlers()
  const drill = await open('split-a-handler', [failing('notify')])
  for (const key of ['done', 'dead', 'retrying']) await drill.write({ key })
  await drill.run(MINUTE)
  drill.release({ handlers: [handler('send-mail'), handler('send-sms')] })
  await drill.run(20 * MINUTE)

  const kept = await drill.next('redrive --handler shop/notify --as', 1)
  const [replay] = /(?<=dynamodb-outbox )replay .* --missing/.exec(kept.out) ?? []
  await drill.type(`${replay} --yes`)
  await drill.run(MINUTE)
  await drill.type('redrive --handler shop/notify --as shop/send-mail --yes')
  await drill.run(MINUTE)
  await drill.next('redrive --handler shop/send-mail')
  await drill.run(MINUTE)
  await drill.next('discard')
  expect(runs.sort()).toEqual([
    'notify done',
    'send-mail dead',
    'send-mail retrying',
    'send-sms dead',
    'send-sms retrying',
  ])
  await drill.expectCalm()
})

it("listing a removed handler's event type in `ignore` keeps events of that type from becoming dead letters", async () => {
  const { runs, handler, failing } = createHandlers()
  const drill = await open('remove-a-handler', [handler('pay'), failing('confirm', 'mail')])
  for (const key of ['dead', 'retrying']) await drill.write({ type: 'mail', key })
  await drill.run(MINUTE)
  await drill.write({ type: 'mail', key: 'queued' })
  await drill.relayPending()
  drill.release({ handlers: [handler('pay')], ignore: ['mail'] })
  await drill.write({ type: 'mail', key: 'later' })
  await drill.next('discard')
  await drill.run(PAST_AN_HOUR)
  await drill.run()
  expect(runs).toEqual([])
  await drill.expectCalm()

  drill.release({ handlers: [handler('pay')] })
  await drill.write({ type: 'mail', key: 'not-ignored' })
  await drill.run(PAST_AN_HOUR)
  await drill.run()
  expect((await drill.type('dead-letters', 1)).words).toContain('no route takes')
})

it('an event rejected by a stricter schema can be redriven once the schema is fixed', async () => {
  const { runs, handler } = createHandlers()
  const version = (schema: z.ZodType) => ({
    handlers: [handler('send-confirmation', defineEvent({ type: 'order.placed', schema }))],
  })
  const drill = await open('schema-evolution-and-event-versioning', version(z.object({})).handlers)
  await drill.write({ key: 'old' })
  await drill.relayPending()
  drill.release(version(z.object({ currency: z.string() })))
  await drill.write({ key: 'new', data: { currency: 'EUR' } })
  await drill.run()
  expect((await drill.type('dead-letters', 1)).words).toContain('does not fit the schema')

  drill.release(version(z.object({ currency: z.string().default('EUR') })))
  await drill.next('redrive')
  await drill.run(MINUTE)
  expect(runs).toEqual(['send-confirmation new', 'send-confirmation old'])
  await drill.expectCalm()
})

it('after a rollback is undone, `redrive` and `replay --missing` deliver the events that the rolled-back handlers missed', async () => {
  const { runs, handler } = createHandlers()
  const older = [handler('pay')]
  const newer = [...older, handler('send-confirmation'), handler('track', 'parcel.lost')]
  const drill = await open('roll-back', newer, { '--force': '--force --yes' })
  await drill.write({ key: 'before' })
  await drill.run()
  await drill.write({ type: 'parcel.lost', key: 'queued' })
  await drill.relayPending()
  await drill.write({ type: 'parcel.lost', key: 'in-the-table' })
  drill.release({ handlers: older })
  await drill.write({ key: 'during' })
  await drill.run(PAST_AN_HOUR)
  await drill.run()
  drill.release({ handlers: newer })
  await drill.run(MINUTE)
  expect(runs.splice(0).sort()).toEqual(['pay before', 'pay during', 'send-confirmation before'])

  for (const command of ['redrive --handler shop/send-confirmation --handler', 'verify', 'replay --missing'])
    await drill.next(command)
  await drill.run(MINUTE)
  expect(runs.sort()).toEqual(['send-confirmation during', 'track in-the-table', 'track queued'])
  await drill.expectCalm()
})

it('a missed timer that was set before `--from` runs once if you replay it by its id', async () => {
  const { runs, handler } = createHandlers()
  const drill = await open('send-missed-events', [handler('pay')])
  const id = await drill.write({ key: 'timer', deliverAt: drill.clock.now() + 180 * MINUTE })
  drill.skip(185 * MINUTE)
  const { dynamo: client, outboxTable: tableName } = drill.system
  const sweep = createSweeper({ client, tableName, routes: drill.routes(), clock: drill.clock })
  await sweep({}, { getRemainingTimeInMillis: () => MINUTE })
  await drill.run()
  drill.release({ handlers: [handler('pay'), handler('send-confirmation')] })
  await drill.write({ key: 'later' })
  await drill.run(5 * MINUTE)

  await drill.next('replay --missing')
  await drill.run(MINUTE)
  expect(runs.splice(0)).toEqual(['pay timer', 'pay later', 'send-confirmation later'])

  await drill.type(`replay ${id} --handler shop/send-confirmation --missing --yes`)
  await drill.run(MINUTE)
  expect(runs).toEqual(['send-confirmation timer'])
})
