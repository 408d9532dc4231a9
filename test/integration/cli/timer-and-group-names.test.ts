import { DeleteItemCommand, PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, describe, expect, it } from 'vitest'
import { namesText } from '../../../src/cli/render-chain.ts'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { itemKey, rowKey } from '../../../src/table/row.ts'
import { runCommand } from '../../support/command-line.ts'
import { DAY } from '../../support/durations.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

const engine = await startDynamo()
afterAll(engine.stop)

const ORDER = { source: 'shop', type: 'order.placed', data: 'secret' }

async function openShop() {
  const pay = on('order.placed', 'pay', () => Promise.reject(new Error('down')), { maxAttempts: 1 })
  const shop = await startSystemWithCli(engine.client, { shop: { handlers: [pay] } })
  const { outboxTable: tableName } = shop.system
  const { transact } = createOutbox({ client: engine.client, tableName })
  const write = async (names: object) => (await transact({ events: [{ ...ORDER, ...names }] })).events[0]?.id ?? ''
  const setTimer = (timer: string) => write({ timer, deliverAt: Date.now() + DAY })
  const type = async (...args: string[]) => (await runCommand([...args, ...shop.where])).out
  return { ...shop, tableName, write, setTimer, type }
}

const columnsOf = (line: string) => line.replace(/[\p{Script=Han}\p{Emoji_Presentation}]/gu, '..').length
const tooWide = (out: string) => out.split('\n').filter((line) => columnsOf(line) > 80)
const unbroken = (out: string) => out.replace(/[\s│]/g, '')

it('`search` names the group or timer of each event that has one, and `show` names the timer', async () => {
  const shop = await openShop()
  const plain = await shop.write({})
  expect((await shop.type('search')) + (await shop.type('show', plain))).not.toMatch(/group|timer/)

  await shop.write({ group: 'order-17' })
  const timer = await shop.setTimer('unpaid/18')
  const found = await shop.type('search')
  expect(found.match(/(group|timer) +\S+/g)?.sort()).toEqual(['group  order-17', 'timer  unpaid/18'])

  const shown = await shop.type('show', timer)
  expect(shown).toMatch(/^timer +unpaid\/18$/m)
  expect(found + shown).not.toContain('secret')
})

it('`list`, `search` and `show` name the group of a timer that has not fired', async () => {
  const shop = await openShop()
  const id = await shop.write({ timer: 'unpaid/17', key: 'due-17', group: 'order-17', deliverAt: Date.now() + DAY })
  const outputs = [
    await shop.type('list', '--state', 'scheduled'),
    await shop.type('search'),
    await shop.type('show', id),
    await shop.type('show', 'shop', '--timer', 'unpaid/17'),
  ]
  for (const out of outputs) {
    expect(out).toContain('order-17')
    expect(out).toContain('due-17')
    expect(out).not.toMatch(/undefined|sequence/)
  }
})

describe.each([
  ['a long name', 'x'.repeat(500)],
  ['a CJK name', '注文'.repeat(10)],
  ['a CJK name that has fewer characters than a line', '注文'.repeat(25)],
  ['a long name with emoji', 'a📦注'.repeat(60)],
])('%s', (_, name) => {
  it('is printed in full within 80 columns', async () => {
    const shop = await openShop()
    await shop.write({ group: `g${name}` })
    const timer = await shop.setTimer(`t${name}`)
    const [found, shown] = [await shop.type('search'), await shop.type('show', timer)]

    expect(tooWide(found + shown)).toEqual([])
    expect(found).toMatch(/^┌/)
    expect(unbroken(found)).toContain(`g${name}`)
    expect(unbroken(found)).toContain(`t${name}`)
    expect(unbroken(shown)).toContain(`t${name}`)
  })
})

it('`search` wraps a CJK key by its width on the screen', async () => {
  const shop = await openShop()
  const key = '注文'.repeat(13)
  await shop.write({ key })
  const found = await shop.type('search')
  expect(found).toContain(key)
  expect(tooWide(found)).toEqual([])
})

it('a name stays text', async () => {
  const shop = await openShop()
  await shop.write({ group: 'a\u202eb  $(c)' })
  const timer = await shop.setTimer('a\u202eb  $(c)')
  const out = (await shop.type('search')) + (await shop.type('show', timer))
  expect(out.split(String.raw`$'a\xE2\x80\xAEb  $(c)'`)).toHaveLength(4)
  expect(out).not.toContain('\u202e')
})

describe('a dead timer whose outbox row has expired', () => {
  async function openDeadTimer() {
    const shop = await openShop()
    const id = await shop.write({ timer: 'unpaid/18', key: 'k', deliverAt: Date.now() - 1000 })
    await shop.run()
    const Key = itemKey(rowKey({ source: 'shop', key: 'k' }))
    await engine.client.send(new DeleteItemCommand({ TableName: shop.tableName, Key }))
    return { shop, id }
  }

  it('is named by `show`', async () => {
    const { shop, id } = await openDeadTimer()
    expect(await shop.type('show', id)).toMatch(/^state +no row found[\s\S]*^timer +unpaid\/18$/m)
  })

  it('is still shown if its stored message is damaged', async () => {
    const { shop } = await openDeadTimer()
    const TableName = shop.system.consumers[0]?.ledgerTable
    const { Items = [] } = await engine.client.send(new ScanCommand({ TableName }))
    const part = Items.find(({ data }) => data !== undefined)
    await engine.client.send(new PutItemCommand({ TableName, Item: { ...part, data: { B: Buffer.from('damaged') } } }))
    expect(await shop.type('show', 'shop', 'k')).toMatch(/^handler +shop\/pay\n +status +dead/m)
  })
})

it('a timer without a key is not named by arguments that would select its whole group', () => {
  const names = { type: 'order.unpaid', source: 'shop', group: 'order-17' }
  expect(namesText(names)).toBe('order.unpaid shop')
  expect(namesText({ ...names, sequence: 7 })).toBe('order.unpaid shop --group order-17 --sequence 7')
})
