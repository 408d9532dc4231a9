import { expect, it } from 'vitest'
import { createConsoleApp } from '../../../src/console/app.ts'
import { asks, followedBy } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const HOST = '127.0.0.1:4870'

it.each(['status', 'event', 'events', 'dead-letters'])(
  'a request for %s hides no DLQ message from the list of dead letters',
  async (other) => {
    // The status reads the DLQs only if no ledger has a dead letter.
    const shop = openWiredShop({ withoutLetters: true })
    await shop.order(['a'])
    const about = { mode: 'console', title: 'shop', options: '' } as const
    const page = new URL(import.meta.url)
    const app = createConsoleApp({ system: shop.system, about, host: HOST, token: 'secret', page, explain: String })
    const get = async (name: string): Promise<unknown> => {
      const headers = { host: HOST, authorization: 'Bearer secret' }
      return (await app.request(`/api/${name}?source=shop&key=a&find=a`, { headers })).json()
    }

    // The list is requested while the other request has the message, and gets all the turns that it can use.
    let listing: Promise<unknown> | undefined
    const list = async (): Promise<void> => {
      listing = get('dead-letters')
      for (let turn = 0; turn < 20; turn += 1) await new Promise(setImmediate)
    }
    shop.operator.once(asks('ReceiveMessage'), followedBy(list))

    expect(await get(other)).not.toHaveProperty('error')
    expect(await listing).toMatchObject({ items: [{ key: 'a' }], hidden: 0 })
  },
)
