import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { bodyOf } from '../../../src/table/read-row.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { runs } from '../../model/runs.ts'
import { event } from '../../support/any-event.ts'
import { LAST_RELEASE, load, type Untyped } from '../../support/project/released.ts'

const FILES = ['src/index.ts']
const [released, main] = [await load(LAST_RELEASE, ...FILES), await load('main', ...FILES)]
const where = { tableName: 'outbox', region: 'us-east-1' }

it('the current version writes the same outbox rows as the last release', async () => {
  const rowsOf = async ({ createOutbox }: Untyped, given: object, delivery: string) => {
    const dynamo = createFakeDynamo()
    const clock = { ...createManualClock(1_800_000_000_000), id: () => 'the-id' }
    await createOutbox({ client: dynamo.client, ...where, clock, delivery }).transact({ events: [given] })
    // Compares the decompressed bodies, because each version reads either form.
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
