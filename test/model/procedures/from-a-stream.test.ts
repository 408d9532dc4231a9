import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { writePage } from '../../integration/pages/open-page.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Item } from '../simulator/dynamo.ts'
import { eventOf, openShop, SEEDS } from './harness/shop.ts'
import type { Change, Order } from './harness/stack.ts'
import { isForShop } from './old-app.ts'
import { readSteps } from './steps.ts'

const SECTION = 'start/other-migrations.md#from-dynamodb-streams-or-pipes-cdc'
const STREAM_LAG_MS = 20_000
const { handler: printedCheck } = await import(join(await writePage(`docs/${SECTION}`), 'on-change.ts'))

type Writer = 'create' | 'copy' | 'delete'

/** For each order, three writers create an item, copy it, and delete the original. Each change must be indexed once. */
async function migrate(seed: number, dropsMarker: boolean) {
  const log = vi.spyOn(console, 'log').mockReturnValue()
  onTestFinished(() => log.mockRestore())
  const state = { hasCheck: false, hasFunction: true, deletes: true }
  const writers = (drops: boolean, ...migrated: Writer[]): Change => ({
    produce: async (order: Order) => {
      const write = async (writer: Writer, id: string, copied: Item = {}): Promise<Item> => {
        const name = `${writer === 'delete' ? 'removed' : 'saved'} ${id}`
        const isMigrated = migrated.includes(writer)
        const Key = { pk: { S: id }, sk: { S: 'item' } }
        const Item = { ...copied, ...Key, ...(isMigrated && { outboxMark: { S: name } }) }
        await shop.outboxFor(shop.simulator.spawn('writer')).transact({
          writes: [writer === 'delete' ? { Delete: { TableName: 'data', Key } } : { Put: { TableName: 'data', Item } }],
          events: isMigrated ? [eventOf('item.changed', { name, n: order.n })] : [],
        })
        shop.record.owed.add(`index ${name}`)
        return Item
      }
      if (isForShop(order)) await shop.order(order)
      const created = await write('create', order.name)
      await write('copy', `${order.name}-copy`, drops ? {} : created)
      if (state.deletes) await write('delete', order.name)
    },
  })
  const shop = openShop(seed, () => writers(false))
  shop.simulator.data.onChange(({ before: OldImage, after: NewImage }) => {
    const { pk, sk } = NewImage ?? OldImage ?? {}
    if (sk?.S !== 'item') return
    shop.simulator.scheduler.in(STREAM_LAG_MS, () => {
      log.mockClear()
      void printedCheck({ Records: [{ dynamodb: { OldImage, NewImage } }] })
      const isSkipped = state.hasCheck && log.mock.calls.length === 0
      const name = `${NewImage ? 'saved' : 'removed'} ${pk?.S}`
      if (state.hasFunction && !isSkipped) shop.record.note('index', { name, n: 0 })
    })
  })
  const deploy = (change: Change) => shop.deploy(change, { orders: 4 })
  const page = await readSteps(shop, SECTION)
  await shop.start()

  page.says('Make it drop `outboxMark`, and deploy it')
  await deploy(writers(dropsMarker))
  await deploy({ consumers: { search: { handlers: [shop.app.handler('item.changed', 'index')] } } })
  state.hasCheck = true
  await deploy(writers(dropsMarker, 'create'))
  await shop.place('a', 'marked')
  await deploy(writers(dropsMarker, 'create', 'copy'))
  page.says('Stop deleting items. When the old function has caught up with the stream, remove it')
  state.deletes = false
  await shop.pass(MINUTE, 2)
  state.hasFunction = false
  await deploy(writers(dropsMarker, 'create', 'copy', 'delete'))
  state.deletes = true
  const audit = await shop.redriveAndFinish()
  page.says('Wait a minute')
  await shop.pass(MINUTE)
  await page.type('verify --after-seconds 60')
  return audit
}

it.each(SEEDS)('each change is handled once while producers leave the stream (seed %i)', async (seed) => {
  expect(await migrate(seed, true)).toEqual({})
})

it('a copy that keeps its marker is never handled', async () => {
  expect(await migrate(1, false)).toEqual({ never: expect.arrayContaining(['index saved marked-copy']) })
})
