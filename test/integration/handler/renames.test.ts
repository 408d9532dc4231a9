import { describe, expect, it } from 'vitest'
import { describeState } from '../../../src/console/views/describe-state.ts'
import { readLedgerEntry } from '../../../src/ledger/store/ledger-entries.ts'
import { listDeadLetters, redrive, verify } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { hideVersions } from '../../support/faults/hidden-versions.ts'
import { asks, type Match, refused } from '../../support/faults/wire.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, fail, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

const READS_LIST = asks('BatchGetItem', '! versions')
const WRITES_LIST = asks('UpdateItem', '! versions')

/** `book` has finished the event `a`, and `mail` is retrying it. As on Lambda, a new version has to wait. */
async function openShop() {
  const shop = openWiredShop({ names: ['book', 'mail'], handler: { maxAttempts: 9 }, canExit: true })
  shop.failOnly('mail a')
  const [id] = await shop.order(['a'])
  shop.fix()
  return { shop, id }
}

const rename = (shop: WiredShop): void => shop.deploy({ names: ['book-load', 'mail'] })

it('`show` and the console say which name had finished a skipped event', async () => {
  const { shop, id } = await openShop()
  rename(shop)
  await shop.run(HOUR)
  expect(shop.done).toEqual(['book a', 'mail a'])

  const { words } = await typeIn(shop, `show ${id}`)
  expect(words).toContain('skipped c/book had finished the event, so it did not run again under this name')
  expect(words).not.toContain('`when`')
  const ledger = { client: shop.direct.dynamo, tableName: shop.ledgerTable, clock: shop.clock }
  const { row } = (await readLedgerEntry(ledger, { id, name: 'c/book-load' })) ?? {}
  expect(JSON.stringify(row && describeState(row))).toContain('without a run, because c/book had finished it')
})

it('a handler does not skip the rest of its own pages because a rival has finished the event', async () => {
  const shop = openWiredShop({ names: ['book', 'mail'], handler: { maxAttempts: 99 }, canExit: true })
  shop.fix()
  await shop.order(['first'])
  shop.handle = (run) => {
    if (run.handler === 'book') return undefined
    return run.handler === 'book-load' && run.ctx.cursor === undefined ? run.ctx.commit([], { next: '2' }) : fail(run)
  }
  const deploy = async (name: string): Promise<void> => {
    shop.deploy({ names: [name, 'mail'], handler: { maxAttempts: 99 } })
    await shop.run(10 * MINUTE)
  }
  await shop.write({ key: 'a' })
  await deploy('book-load')
  const showVersions = hideVersions(shop.consumer)
  await deploy('book')
  showVersions()
  await deploy('book-load')

  expect(shop.done).toEqual(['book first', 'mail first', 'book-load a', 'book a'])
  expect(JSON.stringify(await listDeadLetters(shop.system))).toContain('c/book has finished this event')
})

it('a parked duplicate is skipped hours after a rename, even if its producer has set a later time', async () => {
  const shop = openWiredShop({ names: ['book', 'mail'], canExit: true })
  shop.failOnly('mail b')
  const id = await shop.write({ key: 'a', group: 'g', time: new Date(shop.clock.now() + 24 * HOUR) })
  await shop.order(['b'], 'g')
  rename(shop)
  await shop.order(['c'])
  shop.duplicate(id)
  await shop.run(3 * HOUR)

  shop.fix()
  await redrive(shop.system, { ...ANN, select: { handler: 'c/mail' } })
  await shop.run(HOUR)
  expect(await shop.listed()).toEqual([])
  expect(shop.done.filter((run) => run.startsWith('book'))).toEqual(['book a', 'book b', 'book-load c'])
})

it('`verify` does not report an event that the new name has left to the old one in a canary', async () => {
  const shop = openWiredShop({ names: ['mail', 'book'], canExit: true })
  shop.fix()
  await shop.order(['a'])
  shop.deploy({ names: ['mail', 'book-load'] })
  await shop.order(['b'])
  expect(shop.done).toEqual(['mail a', 'book a', 'mail b'])

  shop.deploy()
  await shop.run(HOUR)
  expect(shop.done.at(-1)).toBe('book b')
  expect(await verify(shop.system, { afterSeconds: 0, onEstimate: () => true })).toMatchObject({ ok: true })
})

describe.each<[string, Match]>([
  ['write the list', WRITES_LIST],
  ['read the list', READS_LIST],
  ["read the old name's row", asks('BatchGetItem', '"c/book"')],
])('while a new name cannot %s', (_, match) => {
  it.each(['InternalServerError', 'AccessDeniedException'])(
    'it runs nothing, and uses up no attempt: %s',
    async (error) => {
      const { shop } = await openShop()
      const endOutage = shop.consumer.always(match, refused(error))
      shop.deploy({ names: ['book-load', 'mail'], handler: { maxAttempts: 1 } })
      await shop.order(['b'])
      await shop.run(20 * MINUTE)
      expect(shop.runs.filter((run) => run.startsWith('book'))).toEqual(['book a'])

      endOutage()
      await shop.run(HOUR)
      expect(shop.done.toSorted()).toEqual(['book a', 'book-load b', 'mail a', 'mail b'])
    },
  )
})
