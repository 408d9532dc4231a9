import { describe, expect, it } from 'vitest'
import { resolveLetters } from '../../../src/console/views/resolve-letters.ts'
import { redrive } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { fail, openWiredShop } from '../../support/setups/wired-shop.ts'
import { RUNNERS } from '../simulator/site.ts'
import { type HandlerSpec, openDeployments } from './deployments.ts'

const BY = { by: 'ann' }

/** `charge` has finished the event `k1`, and `mail` is retrying it, or has given up. Then `next` is deployed. */
async function change(
  runner: (typeof RUNNERS)[number],
  mail: 'retries' | 'is dead',
  next: HandlerSpec[],
  options = {},
) {
  const handler = () => ({ ...options, ...(mail === 'is dead' && { maxAttempts: 1 }) })
  const site = openDeployments({ runner, first: ['charge', 'mail'], handler })
  site.failing.add('mail k1')
  site.write()
  await site.pass(20_000)
  site.deploy(next)
  site.write()
  await site.pass(3 * MINUTE)
  return site
}

describe.each(RUNNERS)('an event that a former name has finished in a %s', (runner) => {
  it.each([
    ['its own dead letter', 'retries', { select: { all: true } }],
    ['the dead letter of another old name', 'is dead', { select: { handler: 'c/mail' }, as: 'c/pay' }],
  ] as const)('is kept as %s, even after the finished row has expired', async (_, mail, request) => {
    const site = await change(runner, mail, ['pay:charge'])
    await site.restart(40 * DAY)
    expect(site.rows().filter(({ name }) => name === 'c/charge')).toEqual([])
    expect(await site.operate((system) => redrive(system, { ...BY, ...request }))).toMatchObject({ done: 0, kept: 1 })

    const forced = await site.operate((system) => redrive(system, { ...BY, ...request, force: true }))
    expect(forced).toMatchObject({ done: 1, kept: 0 })
  })

  it('is kept by the console, whose dialog says why', async () => {
    const site = await change(runner, 'retries', ['pay:charge'])
    const request = { ...BY, select: { all: true }, dryRun: true } as const
    const { planned, noted } = await site.operate((system) => resolveLetters(system, 'redrive', request))
    expect({ planned, noted }).toMatchObject({
      planned: 0,
      noted: [{ note: expect.stringContaining('c/charge has finished it') }],
    })
  })
})

it("`force` for one of a worker's handlers does not repeat the work in another one", async () => {
  const site = await change('worker', 'retries', ['pay:charge', 'send:mail'])
  const request = { ...BY, select: { handler: 'c/send' }, force: true }
  expect(await site.operate((system) => redrive(system, request))).toMatchObject({ done: 0, kept: 1 })
})

it('a replayable handler of a consumer may repeat it', async () => {
  const site = await change('Lambda consumer', 'retries', ['index'], { replayable: true })
  expect(await site.redriveAll()).toMatchObject({ done: 1, kept: 0 })
})

describe('after a merge in a consumer', () => {
  async function merge(shop: ReturnType<typeof openWiredShop>) {
    shop.deploy({ names: ['both'] })
    shop.fix()
    await shop.order(['new'])
    return redrive(shop.system, { ...BY, select: { handler: 'c/mail' }, as: 'c/both' })
  }

  it.each([
    ['keeps', [{ source: 'shop', type: 'order.placed', key: 'next', data: null }], { done: 0, kept: 1 }],
    ['sends', [], { done: 1, kept: 0 }],
  ])('`redrive` %s the event of a replayable handler, depending on follow-up events', async (_, events, result) => {
    const shop = openWiredShop({ names: ['charge', 'mail'] })
    shop.handle = (run) =>
      run.event.key === '1' && (run.handler === 'mail' ? fail(run) : run.ctx.commit([], { events }))
    await shop.order([1])
    expect(await merge(shop)).toMatchObject(result)
  })

  it('a later dead letter of the group does not overtake a kept one', async () => {
    const shop = openWiredShop({ names: ['charge', 'mail'], handler: { replayable: false, onDeadLetter: 'continue' } })
    shop.failOnly('mail 1', 'mail 2', 'charge 2')
    await shop.order([1, 2], 'g')
    expect(await merge(shop)).toMatchObject({ done: 0, kept: 2 })
  })
})
