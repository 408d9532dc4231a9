import { expect, it } from 'vitest'
import { showEvent } from '../../../src/ops/index.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { passDays } from '../../support/setups/aging-shop.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const MISSING_ACTION = 'Missing permission: dynamodb:Scan on table ledger-c'

/** Only the ledger still knows the event with the key `old`. */
async function openShop() {
  const shop = openWiredShop()
  shop.fix()
  const [id] = await shop.order(['old'])
  await passDays(shop, 22)
  const denyScans = () => shop.operator.always(asks('Scan', 'ledger-c'), refused('AccessDeniedException'))
  return { shop, id, denyScans }
}

it.each(['its key', 'a prefix of its id'])(
  '`show --scan` names the missing action if only a denied scan would find an event by %s',
  async (way) => {
    const { shop, id, denyScans } = await openShop()
    const line = `show ${way === 'its key' ? 'shop old' : id.slice(0, 8)} --scan`
    expect(await typeIn(shop, line)).toMatchObject({ code: 0, words: expect.stringContaining(id) })

    denyScans()
    const { code, words } = await typeIn(shop, line)
    expect(code).not.toBe(0)
    expect(words).toContain(MISSING_ACTION)
    expect(words).not.toContain('never written')
  },
)

it('`showEvent` throws for a denied scan only if you have asked for it', async () => {
  const { shop, id, denyScans } = await openShop()
  denyScans()
  const ref = { source: 'shop', key: 'old' }
  await expect(showEvent(shop.system, ref, { scanLedgers: true })).rejects.toThrow(MISSING_ACTION)
  expect(await showEvent(shop.system, ref)).toBeUndefined()
  expect(await showEvent(shop.system, { id }, { scanLedgers: true })).toMatchObject({ id })
})
