import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { defineEvent } from '../../../src/index.ts'
import { listWithPages } from '../../../src/ops/dead-letters/list-dead-letters.ts'
import { listDeadLetters } from '../../../src/ops/index.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { writeLarge } from '../../support/setups/held-shop.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

describe('`dead-letters --data`', () => {
  /** One dead letter, and ten events that are parked for ten handlers. */
  async function openHeld() {
    const shop = openWiredShop({ names: upTo(10).map((n) => `h${n}`) })
    shop.failOnly('h1 1')
    await writeLarge(shop, upTo(11))
    await shop.run()
    return shop
  }

  it('reads the next page of bodies only after the last one is taken, and keeps none', async () => {
    const shop = await openHeld()
    const pages: [items: number, reads: number][] = []
    const onPage = (page: readonly unknown[]): void => {
      pages.push([page.length, shop.operator.requests.filter(asks('BatchGetItem', '! body')).length])
    }
    const found = await listWithPages(shop.system, { data: true }, { onPage })
    expect(pages).toEqual([25, 25, 25, 25, 1].map((items, n) => [items, n + 1]))
    expect(JSON.stringify(found)).not.toContain('secret-2')
  })

  it('takes one more request than `--each` for 25 dead letters', async () => {
    const shop = openWiredShop()
    await shop.order(upTo(100))
    const requestsFor = async (flag: string): Promise<number> => {
      shop.operator.requests.length = 0
      await typeIn(shop, `dead-letters ${flag}`)
      return shop.operator.requests.length
    }
    expect((await requestsFor('--data')) - (await requestsFor('--each'))).toBe(4)
  })

  it.each([openHeld, async () => openWiredShop()])('prints one JSON document with the whole result', async (open) => {
    const shop = await open()
    const { out } = await typeIn(shop, 'dead-letters --data --json')
    expect(JSON.parse(out)).toEqual(await listDeadLetters(shop.system, { data: true }))
  })

  it('prints nothing that passes for the whole list if a read fails partway', async () => {
    const shop = await openHeld()
    const isBodyRead = asks('BatchGetItem', '! body')
    let reads = 0
    shop.operator.always((request) => isBodyRead(request) && ++reads > 1, refused('AccessDeniedException'))
    const { out, code } = await typeIn(shop, 'dead-letters --data --json')
    expect([code, out.includes('secret-')]).toEqual([2, true])
    expect(() => JSON.parse(out)).toThrow(SyntaxError)
  })

  it('prints the data for each handler, and then the summary', async () => {
    const { words } = await typeIn(await openHeld(), 'dead-letters --data')
    expect(words.match(/"secret-7! /g)).toHaveLength(10)
    expect(words).toMatch(/secret-11!.*1 dead letter with 1 kind of failure, and 10 parked events/)
  })
})

describe('a schema that fails in a commit', () => {
  const issues = upTo(5).map((n) => ({ message: `bad value ${n}`, path: [`field${n}`] }))
  const schema = { '~standard': { version: 1, vendor: 'test', validate: () => ({ issues }) } } as const
  const shipped = defineEvent({ type: 'order.shipped', schema })

  it.each([
    ['thrown', (error: unknown) => error],
    ['the cause of another error', (cause: unknown) => new Error('not shipped', { cause })],
    ['the cause of a permanent error', (cause: unknown) => permanentError('not shipped', { cause })],
  ])('has its first issues in the listing, and not in the log, if it is %s', async (_, wrap) => {
    const shop = openWiredShop({ logErrorMessages: true })
    shop.handle = ({ ctx }) =>
      ctx.commit([], { events: [shipped.create({ source: 'shop', data: {} } as never)] }).catch((error: unknown) => {
        throw wrap(error)
      })
    await shop.order([1])

    const { words } = await typeIn(shop, 'dead-letters')
    expect(words).toContain('Issues: bad value 1 | bad value 2 | bad value 3 (and 2 more)')
    expect(words).not.toContain('error.issues')
    expect(JSON.stringify(shop.logs)).toMatch(/does not fit|not shipped/)
    expect(JSON.stringify(shop.logs)).not.toContain('bad value')
  })
})
