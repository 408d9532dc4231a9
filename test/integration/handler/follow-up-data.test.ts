import { randomUUID } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { on, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox, defineEvent, type NewEvent } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const Joined = defineEvent({
  type: 'user.joined',
  schema: z.object({ id: z.string().default(() => randomUUID()), email: z.string() }),
})
const user = { email: 'ada@example.com', passwordHash: 'SECRET' }

it('a handler gets the stored form of an event that a test passes to `runHandler`', async () => {
  await using aws = await startLocalAws()
  const seen: unknown[] = []
  await aws.runHandler(
    on('user.joined', 'h', ({ data }) => void seen.push(data)),
    Joined.create({ source: 'shop', data: user }),
  )
  expect(seen).toEqual([{ id: expect.any(String), email: user.email }])
})

/** It reads `passwordHash`, and leaves it out of its output. */
const Renamed = defineEvent({
  type: Joined.type,
  schema: z
    .object({ email: z.string(), passwordHash: z.unknown().default('') })
    .transform(({ email }) => ({ to: email })),
})
const REFUSAL = { code: 'INVALID_EVENT', message: expect.stringContaining('ignores or replaces data.passwordHash') }

it('`runHandler` refuses an event that a producer could not write', async () => {
  await using aws = await startLocalAws()
  const seen: unknown[] = []
  const handler = on(Renamed, 'h', ({ data }) => void seen.push(data))
  await expect(aws.runHandler(handler, Renamed.create({ source: 'shop', data: user }))).rejects.toMatchObject(REFUSAL)
  await aws.runHandler(handler, Renamed.create({ source: 'shop', data: { email: user.email } }))
  expect(seen).toEqual([{ to: user.email }])
})

type Rows = { readonly items: () => readonly { readonly body?: { readonly S?: string } }[] }

/** The stored events of the type `user.joined`. */
const joined = (rows: Rows): { data: unknown; traceparent?: string }[] =>
  rows
    .items()
    .map(({ body }) => JSON.parse(body?.S ?? '{}'))
    .filter(({ type }) => type === Joined.type)

describe.each<[string, (now: number) => Partial<NewEvent>]>([
  ['a follow-up event', () => ({})],
  ['a timer', (now) => ({ timer: 'welcome', deliverAt: now + 60_000 })],
])('%s', (_, more) => {
  it("is stored with its schema's defaults, and without stripped properties", async () => {
    const { ledger, clock, rows, answered, wired } = openWiredWorkers()
    const { client, tableName } = wired()
    const outbox = createOutbox({ client, tableName, clock })
    const events = [{ ...Joined.create({ source: 'shop', data: user }), ...more(clock.now()) }]

    const options = { consumer: 'c', handler: 'h', eventId: 'e', clock, outbox }
    await answered(processOnce(ledger, options, (ctx) => ctx.commit([], { events })))
    expect(joined(rows).map(({ data }) => data)).toEqual([{ id: expect.any(String), email: user.email }])
  })

  it('is refused if its schema renames, and ignores a property', async () => {
    const { ledger, clock, rows, answered, wired } = openWiredWorkers()
    const { client, tableName } = wired()
    const outbox = createOutbox({ client, tableName, clock })
    const events = [{ ...Renamed.create({ source: 'shop', data: user }), ...more(clock.now()) }]

    const options = { consumer: 'c', handler: 'h', eventId: 'e', clock, outbox }
    const errors: unknown[] = []
    const commit = processOnce(ledger, options, (ctx) =>
      ctx.commit([], { events }).catch((error) => void errors.push(error)),
    )
    await answered(Promise.allSettled([commit]))
    expect(errors).toMatchObject([REFUSAL])
    expect(joined(rows)).toEqual([])
  })
})

it.each([[['a']], [['a', 'b']]])('follow-up events do not inherit a change to `event.headers`: %j', async (names) => {
  const traceparent = `00-${'1'.repeat(32)}-${'1'.repeat(16)}-01`
  const shop = openWiredShop({ names, ignore: [Joined.type] })
  shop.handle = ({ event, ctx }) => {
    Object.assign(event.headers, { traceparent: traceparent.replaceAll('1', '2'), correlationid: 'changed' })
    return ctx.commit([], { events: [Joined.create({ source: 'shop', data: user })] })
  }

  await shop.outbox.transact({
    events: [{ source: 'shop', type: 'order.placed', data: {}, headers: { traceparent, correlationid: 'given' } }],
  })
  await shop.run()
  expect(joined(shop.outboxRows)).toMatchObject(names.map(() => ({ traceparent, correlationid: 'given' })))
})
