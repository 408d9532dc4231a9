import { format } from 'node:util'
import middy from '@middy/core'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { load, type Release, type Untyped } from '../../support/project/released.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

/** A shop whose Lambda handler is `wrap(consumer)`. */
async function open(version: Release | 'main', wrap: (consumer: Untyped) => Untyped) {
  const api = await load(version, 'src/index.ts', 'src/consumer/index.ts')
  return openWiredShop({ api: { ...api, createConsumer: (options) => wrap(api.createConsumer(options)) } })
}

const withSecret = (more: (context: object) => object) => (consumer: Untyped) =>
  middy(consumer, { timeoutEarlyInMillis: 0 }).before(({ context }) => {
    Object.assign(context, { stripeKey: 'sk_secret' }, more(context))
  })

describe.each(['0.4.0', 'main'] as const)('code written for release 0.4.0, running on version %s', (version) => {
  it.each([
    ['a secret', () => ({})],
    ['a secret and a cycle', (context: object) => ({ context })],
  ])("can log `ctx` if middy has put %s into Lambda's context", async (_, more) => {
    const shop = await open(version, withSecret(more))
    const lines: string[] = []
    shop.handle = ({ ctx }) => {
      for (const logged of [ctx, { ...ctx }, { ctx }]) lines.push(JSON.stringify(logged), format(logged))
    }
    await shop.order(['a'])
    expect(shop.done).toEqual(['pay a'])
    expect(lines).toEqual(Array(6).fill(expect.stringContaining('idempotencyKey')))
    expect(lines.join()).not.toContain('sk_secret')
  })

  it.each([
    [60_000, ['pay a']],
    [0, []],
  ])('can mock getRemainingTimeInMillis once, with %i ms', async (ms, done) => {
    vi.stubEnv('AWS_LAMBDA_INITIALIZATION_TYPE', 'on-demand')
    onTestFinished(() => void vi.unstubAllEnvs())
    const getRemainingTimeInMillis = vi.fn().mockReturnValueOnce(ms)
    const api = await load(version, 'src/index.ts', 'src/consumer/index.ts')
    // The consumer gets the real clock, with which it also starts its keep-alive timer.
    const createConsumer = ({ clock: _, ...options }: Untyped): Untyped => {
      const consumer = api.createConsumer(options)
      return (event: object) => consumer(event, { getRemainingTimeInMillis })
    }
    const shop = openWiredShop({ api: { ...api, createConsumer } })
    shop.skip(Date.now() - shop.clock.now())
    shop.fix()
    await shop.write({ key: 'a' })
    await shop.relayPending()
    await shop.deliver()
    expect(shop.done).toEqual(done)
    expect(getRemainingTimeInMillis).toHaveBeenCalledOnce()
  })
})

it.each(['0.5.0', 'main'] as const)('in version %s, a copy of `ctx` has `lambdaContext`', async (version) => {
  const shop = await open(
    version,
    withSecret(() => ({})),
  )
  const keys: unknown[] = []
  shop.handle = ({ ctx }) => keys.push({ ...ctx }.lambdaContext?.['stripeKey'])
  await shop.order(['a'])
  expect(keys).toEqual(['sk_secret'])
})
