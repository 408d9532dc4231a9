import { describe, expect, it } from 'vitest'
import { readHealth } from '../../../src/console/views/health.ts'
import { totalParked } from '../../../src/ops/holds/parked-counts.ts'
import { MINUTE } from '../../support/durations.ts'
import { suggestedIn, typeIn } from '../../support/setups/wired-cli.ts'
import { fail, openWiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const names = ['mail', 'ship']

describe('three events that are parked for two handlers of two consumers', () => {
  async function open() {
    const shop = openWiredShop({ names, consumers: ['c', 'd'] })
    shop.failOnly('mail 1')
    await shop.order(upTo(4), 'g')
    return shop
  }

  it('count as three in the console', async () => {
    const { parked, causes } = await readHealth((await open()).system, undefined)
    expect(totalParked(parked)).toBe(3)
    expect(causes.map(({ text }) => text)).toContain('4 handlers: 2 dead, 3 parked, 2 held groups')
  })

  it.each([
    ['dead-letters', '2 dead letters with 2 kinds of failure, and 3 parked events.'],
    ['redrive --all', '2 dead letters and 3 parked events would be redriven.'],
    ['redrive --handler c/mail', '1 dead letter and 3 parked events would be redriven; 1 not selected.'],
    ['redrive --failure refused', '2 dead letters would be redriven; 3 not selected.'],
    ['discard --all --parked --reason test --yes', '2 dead letters and 3 parked events discarded.'],
  ])('count as three in `%s`', async (line, words) => {
    expect((await typeIn(await open(), line)).words).toContain(words)
  })
})

describe('groups that one bad release holds', () => {
  /** The first event of each group is dead in `mail`, and that of the last group in `ship` too. */
  async function open(groups: number) {
    const shop = openWiredShop({ names })
    shop.handle = (run) => (run.handler === 'mail' || run.event.group === `g${groups}`) && fail(run)
    for (const n of upTo(groups)) for (const key of [1, 2]) await shop.write({ key: `${n}.${key}`, group: `g${n}` })
    await shop.run(MINUTE)
    shop.fix()
    return shop
  }

  it.each([
    [3, /^redrive \S+ \S+ \S+$/],
    [200, /^redrive --handler c\/mail --handler c\/ship$/],
  ])('are all released by the one command of `status` and `dead-letters`: %i', async (groups, expected) => {
    const shop = await open(groups)
    const command = suggestedIn(await typeIn(shop, 'dead-letters'))
    expect(command).toMatch(expected)
    const { words } = await typeIn(shop, 'status')
    expect(words.match(/(?<=dynamodb-outbox )redrive.*?(?= --(?:region|outbox-table))/g)).toEqual([command])

    expect((await typeIn(shop, `${command} --yes`)).code).toBe(0)
    await shop.run(MINUTE)
    expect(new Set(shop.done).size).toBe(groups * 4)
    expect(await shop.listed()).toEqual([])
  })

  it('are narrowed in that command as in the listing', async () => {
    const listed = await typeIn(await open(7), 'dead-letters --source shop --failure refused')
    expect(suggestedIn(listed)).toBe('redrive --handler c/mail --handler c/ship --source shop --failure refused')
  })
})
