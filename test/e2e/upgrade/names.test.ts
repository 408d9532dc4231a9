import fc from 'fast-check'
import { expect, it } from 'vitest'
import { bodyOf } from '../../../src/table/read-row.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { runs } from '../../model/runs.ts'
import { event } from '../../support/any-event.ts'
import { load, type Untyped } from '../../support/project/released.ts'

const FILES = ['src/index.ts', 'src/relay/index.ts']
const [released, main] = [await load('0.1.0-second-build', ...FILES), await load('main', ...FILES)]
const where = { tableName: 'outbox', region: 'us-east-1' }

it('the current version writes the same outbox rows as release 0.1.0-second-build', async () => {
  const rowsOf = async ({ createOutbox }: Untyped, given: object, delivery: string) => {
    const dynamo = createFakeDynamo()
    const clock = { ...createManualClock(1_800_000_000_000), id: () => 'the-id' }
    await createOutbox({ client: dynamo.client, ...where, clock, delivery }).transact({ events: [given] })
    // Compares the decompressed bodies. Versions compress different bodies, because they reserve different amounts of
    // space for the attributes that the relay adds. Both versions read either form.
    return dynamo
      .table('outbox')
      .items()
      .map(({ body, ...row }) => ({ ...row, body: bodyOf(body) }))
  }
  await fc.assert(
    fc.asyncProperty(event, fc.constantFrom('relay', 'worker'), async (given, delivery) => {
      expect(await rowsOf(main, given, delivery)).toEqual(await rowsOf(released, given, delivery))
    }),
    runs(1000),
  )
})

it('the current sweeper sends events that release 0.1.0-second-build skipped for an unsupported key, group or source', async () => {
  const dynamo = createFakeDynamo()
  const names = [{ key: 'zoë' }, { key: 'a b' }, { group: 'g'.repeat(129) }, { source: '/billing' }, { source: 'A B' }]
  const events = [{ key: 'zoë 2', group: 'plain' }, ...names].map((more, data) => ({
    source: 's',
    type: 't',
    data,
    ...more,
  }))
  const clock = { ...main.systemClock, now: () => Date.now() - 2 * 3_600_000 }
  await main.createOutbox({ client: dynamo.client, ...where, clock }).transact({ events })

  const sent: Untyped[] = []
  const send = async ({ body }: Untyped) => {
    // Decodes with the old release, to show that its consumer can read the newly allowed sources, keys and groups.
    sent.push(released.decodeBody(body).event)
    return { status: 'accepted' }
  }
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const options = {
    client: dynamo.client,
    ...where,
    logger,
    routes: [{ to: released.createPublisher({ name: 'q', send }) }],
  }
  const context = { getRemainingTimeInMillis: () => 75_000 }
  const Records = dynamo
    .table('outbox')
    .items()
    .map((NewImage, n) => ({ eventName: 'INSERT', dynamodb: { NewImage, SequenceNumber: String(n + 1) } }))
  await released.createRelay(options)({ Records }, context)
  await released.createSweeper(options)(undefined, context)
  expect(sent).toMatchObject(events.slice(0, 1))

  const later = { ...main.systemClock, now: () => Date.now() + 600_000 }
  await main.createSweeper({ ...options, clock: later })(undefined, context)
  expect(sent.toSorted((a, b) => a.data - b.data)).toMatchObject(events)
})
