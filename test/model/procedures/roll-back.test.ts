import { describe, expect, it } from 'vitest'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { untilSent } from './harness/incidents.ts'
import { openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { DeployedConsumer } from './harness/stack.ts'
import { openRenaming, RUNNERS, type Spec } from './renaming.ts'
import { openWorkerShop, WORKER_FLAGS } from './worker-shop.ts'

const [SEED = 1] = SEEDS
const BRIEFLY = { orders: 2 }
const QUIETLY = { orders: 0 }

/** Adds the consumer `mail`, rolls that back, and deploys it again after `meanwhile`. Stops before the replay. */
async function rollBackConsumer(shop: Shop, again: Partial<DeployedConsumer>, meanwhile = () => shop.pass(MINUTE)) {
  const mail = { handlers: [shop.app.handler('order.placed', 'send-confirmation', { effect: 'survey' })] }
  await untilSent(shop)
  const deployedAt = new Date(shop.now()).toISOString()
  await shop.deploy({ consumers: { mail } }, QUIETLY)
  shop.owes['order.placed'] = ['charge', 'confirm', 'prepare-parcel', 'survey']
  await shop.place('a', 'handled')
  await shop.pass(3 * MINUTE)
  await shop.deploy({ consumers: { mail: undefined } }, BRIEFLY)
  shop.queuesOf('mail').queue.purge()
  await shop.place('a', 'missed')
  await meanwhile()

  await shop.deploy({ consumers: { mail: { ...mail, ...again } } }, BRIEFLY)
  await shop.place('a')
  const page = await shop.read('guides/changes.md#roll-back', {
    'shop/send': 'mail/send',
    '2h': deployedAt,
    '--missing': '--missing --out-of-order',
  })
  await page.confirm('redrive --handler shop/send-confirmation --handler')
  await shop.pass(3 * MINUTE, 1)
  return page
}

describe.each(SEEDS)('a new handler throws, and is rolled back for hours (seed %i)', (seed) => {
  type Receiver = {
    readonly deploy: (hasSurvey: boolean) => Promise<void>
    /** Lets hours pass without orders. */
    readonly idle: () => Promise<void>
    readonly names?: Readonly<Record<string, string>>
    readonly flags?: string
  }

  async function recover(shop: Shop, { deploy, idle, names, flags = '' }: Receiver): Promise<void> {
    const hasRun = (text: string): boolean => shop.record.effects.some((effect) => effect.text === text)
    const place = async (name: string): Promise<void> => {
      await shop.place('a', name)
      shop.record.owed.add(`survey ${name}`)
      await shop.pass(MINUTE, 0)
    }
    shop.traffic.isOn = false
    await deploy(false)
    await shop.place('a')
    await shop.pass(3 * MINUTE, 0)
    await deploy(true)
    shop.app.refused.add('survey thrown')
    for (const name of ['thrown', 'parked']) await place(name)
    await deploy(false)
    await idle()
    await place('held')
    expect(hasRun('charge held')).toBe(false)

    const { words } = await shop.type(`status ${flags}`, 1)
    expect(words).toContain('/send-confirmation is awaited')
    expect(words).toContain('/send-confirmation --set-aside')
    expect(words).not.toContain('dynamodb-outbox discard')
    expect((await shop.type(`redrive --all --yes ${flags}`, 1)).words).toContain('its handler is no longer deployed')

    const page = await shop.read('guides/changes.md#roll-back', names)
    await page.confirm('redrive --handler shop/send-confirmation --set-aside')
    await place('missed')
    expect([hasRun('charge held'), hasRun('charge missed')]).toEqual([true, true])
    expect((await shop.type(`verify --after-seconds 0 ${flags}`, 1)).words).toContain('is awaited')

    shop.fix()
    page.says('stop the producers of its types')
    await deploy(true)
    await page.confirm('redrive --handler shop/send-confirmation --handler')
    await shop.pass(MINUTE, 0)
    await page.confirm('verify')
    await shop.pass(MINUTE, 0)
  }

  const surveyOf = ({ app }: Shop) => app.handler('order.placed', 'send-confirmation', { effect: 'survey' })

  it('in a consumer, the groups go on, and the handler ends with each event, in order', async () => {
    const shop = openShop(seed)
    const { handlers: older = [] } = shop.stack().consumers['shop'] ?? {}
    const deploy = (hasSurvey: boolean): Promise<void> =>
      shop.deploy({ consumers: { shop: { handlers: hasSurvey ? [...older, surveyOf(shop)] : older } } }, QUIETLY)
    await recover(shop, { deploy, idle: () => shop.pass(3 * HOUR, 0) })
    expect(await shop.finish()).toEqual({})
  })

  it('so it does in a worker', async () => {
    const { shop, start } = openWorkerShop(seed, ['charge'])
    let stop = async (): Promise<void> => {}
    const deploy = async (hasSurvey: boolean): Promise<void> => {
      await shop.perform(stop)
      stop = start([shop.app.handler('order.placed', 'charge'), ...(hasSurvey ? [surveyOf(shop)] : [])])
      await shop.pass(15_000, 0)
    }
    const idle = async (): Promise<void> => {
      await shop.perform(stop)
      await shop.pass(3 * HOUR, 0)
      await deploy(false)
    }
    const names = { 'shop/': 'jobs/', 'redrive ': `redrive ${WORKER_FLAGS} `, 'verify ': `verify ${WORKER_FLAGS} ` }
    await recover(shop, { deploy, idle, names, flags: WORKER_FLAGS })
    await shop.type(`status ${WORKER_FLAGS}`)
    await shop.perform(stop)
    expect(await shop.audit()).toEqual({})
  })
})

describe.each(RUNNERS)('a %s is rolled back for hours', (runner) => {
  /** The older version takes the event `missed`. */
  async function rollBack(older: readonly Spec[], newer: readonly Spec[]) {
    const app = await openRenaming(runner, older)
    await app.write('first')
    await app.deploy(newer)
    await app.write('second')
    await app.deploy(older, 3 * HOUR)
    await app.write('missed')
    await app.settle()

    const flags = runner === 'worker' ? `${WORKER_FLAGS} ` : ''
    const names = { 'shop/': `${app.owner}/`, 'verify ': `verify ${flags}` }
    const page = await app.shop.read('guides/changes.md#roll-back', names)
    const doneFor = (event: string): string[] =>
      app
        .effects()
        .filter((text) => text.endsWith(` ${event}`))
        .sort()
    return { ...app, page, doneFor }
  }
  const CHECK = 'verify --after-seconds 60'

  it('with the same handlers, and needs no step', async () => {
    const app = await rollBack(['charge'], ['charge'])
    await app.type(CHECK)
    await app.expectCalm()
  })

  it('from a handler that has replaced an unrelated one, and `--also` sends its events', async () => {
    const app = await rollBack(['audit'], ['send-confirmation'])
    await app.deploy(['send-confirmation'])
    expect((await app.page.confirm('verify', 1)).words).toContain(`--also ${app.owner}/send-confirmation`)

    app.page.says('Add `--also shop/send-confirmation`')
    await app.type('verify --after-seconds 0 --repair --force --also @send-confirmation --yes')
    await app.settle()
    expect(app.doneFor('missed')).toEqual(['audit missed', 'send-confirmation missed'])
    await app.type(CHECK)
    await app.expectCalm()
  })

  it('from a split, whose parts repeat nothing, and `--accept` ends the report', async () => {
    const app = await rollBack(['notify:mail+sms'], ['send-mail:mail', 'send-sms:sms'])
    await app.deploy(['send-mail:mail', 'send-sms:sms'])
    await app.page.confirm('verify', 1)
    await app.settle()
    await app.type(CHECK, 1)

    const accept = `${CHECK} --accept --reason "done elsewhere"`
    app.page.says(accept)
    await app.type(`${accept} --yes`)
    await app.settle()
    expect(app.doneFor('missed')).toEqual(['mail missed', 'sms missed'])
    await app.type(CHECK)
    await app.expectCalm()
  })

  it('from a rename that will not return, and the discard of the new name ends the report', async () => {
    const app = await rollBack(['confirm'], ['mail:confirm'])
    expect((await app.type(CHECK, 1)).words).toContain('"Rename a handler" if another name does its work')

    app.page.says('Run its `discard` even if no event is listed')
    await (await app.read('mail', 'confirm')).confirm('discard --handler shop/confirm')
    await app.settle()
    expect(app.doneFor('missed')).toEqual(['confirm missed'])
    await app.type(CHECK)
    await app.expectCalm()
  })
})

describe('a rollback has removed a consumer', () => {
  const RETAINED = { ledgerTable: 'mail-ledger' }

  it.each(SEEDS)('with its retained ledger, it gets each event once (seed %i)', async (seed) => {
    const shop = openShop(seed)
    await shop.start()
    const page = await rollBackConsumer(shop, RETAINED)
    page.says('pass its retained ledger as `ledgerTable`')
    expect((await page.next('replay')).words).not.toContain('is younger than')
    const { late, ...rest } = await shop.redriveAndFinish()
    expect(kindsOf(late)).toEqual(['survey'])
    expect(rest).toEqual({})
  })

  it('with a new ledger, the replay says so, and repeats nothing', async () => {
    const shop = openShop(SEED)
    const page = await rollBackConsumer(shop, {})
    expect((await page.next('replay', 1)).words).toMatch(/mail-v2-ledger was created .* is younger than \d+ events/)
    expect((await shop.finish()).twice).toBeUndefined()
  })

  it.each([
    [20, []],
    [23, expect.arrayContaining(['survey missed'])],
  ])('a recovery after %i days finds the missed events only within `keepRelayed`', async (days, lost) => {
    const shop = openShop(SEED)
    const page = await rollBackConsumer(shop, RETAINED, async () => {
      await shop.pass(days * DAY, 0)
      shop.expire()
    })
    page.says('within `keepRelayed` of the rollback')
    await page.next('replay', 'any')
    const { never = [], twice = [] } = await shop.finish()
    expect({ never, twice }).toEqual({ never: lost, twice: [] })
  })
})
