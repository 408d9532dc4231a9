import { expect, it, onTestFinished } from 'vitest'
import { serveConsole } from '../../../src/console/serve.ts'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const WARNING = 'hotel/charge can run after hotel/refund has handled a later event of group guest-0 of shop'

/** Every charge is a dead letter, and all guests but `stayer` have been refunded. */
async function openHotel(guests: number) {
  const handlers = [
    on('booked', 'charge', () => Promise.reject(permanentError('no')), CONTINUE),
    on('cancelled', 'refund', () => {}),
  ]
  const world = openWiredShop({ consumers: ['hotel'], handlers })
  await world.write({ type: 'booked', group: 'stayer' })
  for (let n = 0; n < guests; n += 1)
    for (const type of ['booked', 'cancelled']) await world.write({ type, group: `guest-${n}` })
  await world.run()
  return world
}

it('`redrive` names 20 groups in which another handler is ahead, and all of them in JSON', async () => {
  const world = await openHotel(23)
  const type = async (line: string) => {
    const { code, out } = await typeIn(world, line)
    expect(code).toBe(0)
    return out.replace(/\s+/g, ' ')
  }

  expect(await type('redrive --group stayer')).not.toContain('!')
  const { warnings } = JSON.parse(await type('redrive --all --json'))
  expect(warnings).toHaveLength(1)
  expect(warnings[0].match(/group guest-\d+ of shop/g)).toHaveLength(23)

  for (const line of ['redrive --all', 'redrive --all --yes']) {
    const [, text = ''] = (await type(line)).split(`! ${WARNING}`)
    expect(text).toMatch(/^(, group guest-\d+ of shop){19} and 3 more \(--json lists all\)/)
  }
})

it.each(['cancelled', 'booked'])(
  'a named `replay` names 20 groups with a later `%s`, and all in JSON',
  async (later) => {
    const handlers = [on('booked', 'charge', () => {}), on('cancelled', 'refund', () => {})]
    const world = openWiredShop({ consumers: ['hotel'], handlers })
    const keys = upTo(23)
    for (const key of keys) {
      await world.write({ type: 'booked', key: `${key}`, group: `guest-${key}` })
      await world.write({ type: later, group: `guest-${key}` })
    }
    await world.run()
    const type = async (count: number, ...flags: string[]) => {
      const names = keys.slice(0, count).map(String)
      const { words } = await typeIn(world, ['replay', 'shop', ...names, '--handler=hotel/charge', '--force', ...flags])
      const lists = words.matchAll(/(?:later events in|later event of) ((?:group \S+ of shop(?:, )?)+)([^.]*)/g)
      return Array.from(lists, ([, groups = '', more]) => `${groups.split(', ').length}${more}`)
    }

    const cut = '20 and 3 more (--json lists all)'
    expect(await type(20)).toEqual(['20'])
    expect(await type(23, '--json')).toEqual(['23'])
    expect(await type(23)).toEqual([cut])
    expect(await type(23, '--yes')).toEqual([cut])
  },
)

it("the console's dry run of a redrive has that warning too", async () => {
  const { system } = await openHotel(1)
  const running = await serveConsole({
    system,
    page: new URL('../../../src/console/page/', import.meta.url),
    explain: String,
    about: { title: 'hotel', options: '', mode: 'dev' },
    dev: {} as never,
  })
  onTestFinished(running.stop)
  const { origin, hash } = new URL(running.url())
  const plan = async (group: string) => {
    const headers = { origin, authorization: `Bearer ${hash.slice(1)}` }
    const body = JSON.stringify({ select: { group }, dryRun: true })
    return (await fetch(`${origin}/api/redrive`, { method: 'POST', headers, body })).json()
  }

  expect(await plan('guest-0')).toMatchObject({ overtaken: 0, warnings: [expect.stringContaining(WARNING)] })
  const control = await plan('stayer')
  expect(control).toMatchObject({ planned: 1 })
  expect(control).not.toHaveProperty('warnings')
})
