import { afterEach, expect, it, vi } from 'vitest'
import { createConsumer, createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { setPause } from '../../../src/ledger/pauses/dynamo-pauses.ts'
import { createFakeDynamo, createManualClock, sqsRecord } from '../../../src/testing/index.ts'

afterEach(() => void vi.unstubAllEnvs())

/** A warm process on Lambda. The answer to its first read of the pauses arrives only after `deliverAnswer`. */
function open() {
  vi.stubEnv('AWS_LAMBDA_INITIALIZATION_TYPE', 'on-demand')
  // Without `sleepers`, `processOnce` does not recognize a manual clock, and limits its waits.
  const { sleepers: _, ...clock } = createManualClock()
  const table = { client: createFakeDynamo().client, tableName: 'ledger', clock }
  const answer = Promise.withResolvers<void>()
  const delay = vi.fn().mockReturnValueOnce(answer.promise)
  const send = async (command: never) => {
    const response = await table.client.send(command)
    if (JSON.stringify(Object(command).input).includes('"pause"')) await delay()
    return response
  }

  const ledger = createLedger({ ...table, client: Object.assign(Object.create(table.client), { send }) })
  const handle = vi.fn()
  const consumer = createConsumer({
    name: 'c',
    handlers: [on('t', 'h', handle)],
    queue: { setVisibility: async (_, entries) => entries.map(() => 'changed'), deadLetter: vi.fn() },
    ledger,
    clock,
  })
  const record = (id: string) => sqsRecord({ body: JSON.stringify({ specversion: '1.0', id, source: 's', type: 't' }) })
  const runners = {
    consumer: (id: string) => consumer({ Records: [record(id)] }, { getRemainingTimeInMillis: () => 3000 }),
    processOnce: (eventId: string) =>
      processOnce(ledger, { consumer: 'c', handler: 'h', eventId, leaseSeconds: 3, clock }, handle),
  }
  return { table, clock, handle, runners, delay, deliverAnswer: answer.resolve }
}

const CASES = (['consumer', 'processOnce'] as const).flatMap((runner) =>
  ['before', 'during'].flatMap((when) => [true, false].map((isPaused) => ({ runner, when, isPaused }))),
)

it.each(CASES)(
  'a thawed $runner reads the pauses again if an old answer arrives $when its next call (paused: $isPaused)',
  async ({ runner, when, isPaused }) => {
    const { table, clock, handle, runners, delay, deliverAnswer } = open()
    const first = runners[runner]('e1')
    await expect.poll(() => delay).toHaveBeenCalled()
    await clock.advance(2500)
    await first

    if (isPaused) await setPause(table, 'c/h', { by: 'ann', since: clock.now() })
    await clock.advance(40_000)
    if (when === 'before') deliverAnswer()
    await clock.advance(0)
    const second = runners[runner]('e2')
    await clock.advance(0)
    deliverAnswer()
    await second

    expect(handle).toHaveBeenCalledTimes(isPaused ? 0 : 1)
  },
)
