import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type * as ConsumerEntry from '../../src/consumer/index.ts'
import type * as TestingEntry from '../../src/testing/index.ts'
import { testClock } from './clock.ts'

type Api = typeof ConsumerEntry & typeof TestingEntry

const refuse = (): never => {
  throw new Error('no sleep is expected')
}

/** Tests of `processOnce` as users write them, with a clock of their own and one of Lambda's environment variables. */
export function testWithOwnClock(api: Api): void {
  const HANDLED = { status: 'handled', result: 7 }

  function start(clock: TestingEntry.Clock, beforeRequest: () => Promise<void> | void = () => {}) {
    const { client } = api.createFakeDynamo()
    const send = async (command: never) => {
      await beforeRequest()
      return client.send(command)
    }
    const observed = Object.assign(Object.create(client), { send })
    const ledger = api.createLedger({ client: observed, tableName: 'ledger', clock })
    return api.processOnce(ledger, { consumer: 'shop', handler: 'note', eventId: 'e1', clock }, async (ctx) => {
      await ctx.commit([])
      return 7
    })
  }

  describe.each(['AWS_LAMBDA_INITIALIZATION_TYPE', 'AWS_LAMBDA_RUNTIME_API'])('if a test sets %s', (name) => {
    beforeEach(() => void vi.stubEnv(name, '127.0.0.1:9'))
    afterEach(() => void vi.unstubAllEnvs())

    it('processOnce does not move a clock that skips its sleeps', async () => {
      const clock = testClock(1000)
      expect(await start(clock)).toEqual(HANDLED)
      expect(clock.now()).toBe(1000)
    })

    it.each([
      ['is missing', undefined],
      ['returns nothing', () => {}],
      ['throws', refuse],
    ])("processOnce handles its event although the clock's sleep %s", async (_, sleep) => {
      expect(await start({ ...testClock(), sleep: sleep as never })).toEqual(HANDLED)
    })

    it('processOnce leaves no timer on a clock that ignores the signal of a sleep', async () => {
      const { sleepers, ...manual } = api.createManualClock()
      expect(await start({ ...manual, sleep: (ms) => manual.sleep(ms) })).toEqual(HANDLED)
      await manual.advance(0)
      expect(sleepers()).toBe(0)
    })

    it('processOnce adds no sleeper to a manual clock', async () => {
      const clock = api.createManualClock()
      const sleepers = new Set<number>()
      expect(await start(clock, () => void sleepers.add(clock.sleepers()))).toEqual(HANDLED)
      expect([...sleepers]).toEqual([0])
    })

    it('processOnce handles its event although a manual clock passes the lease', async () => {
      const clock = api.createManualClock()
      const skip = vi.fn().mockImplementationOnce(() => clock.advance(120_000))
      expect(await start(clock, skip)).toEqual(HANDLED)
    })
  })
}
