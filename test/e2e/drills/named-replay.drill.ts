import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'
import { openDrill } from './drill.ts'

it('seven events whose error was swallowed are repaired, first one and then all, and each takes effect once', async () => {
  let swallowed = [2, 3, 5, 7, 8, 11, 12]
  const [parcels, mails]: [unknown[], unknown[]] = [[], []]
  const book = on(
    'order.placed',
    'book-parcel',
    async ({ key, data }, ctx) => {
      if (swallowed.includes(Number(data))) return
      parcels.push(data)
      await ctx.commit([], { events: [{ source: 'shipping', type: 'parcel.booked', key, data }] })
    },
    { emits: ['parcel.booked'] },
  )
  const drill = await openDrill({
    shop: { handlers: [book, on('parcel.booked', 'mail', ({ data }) => void mails.push(data))] },
  })
  const ids: string[] = []
  for (const n of upTo(12)) ids.push(await drill.write({ key: `order/${n}`, group: `customer-${n % 6}`, data: n }))
  await drill.run(MINUTE)
  const folder = await mkdtemp(join(tmpdir(), 'named-replay-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await writeFile(join(folder, 'ids.txt'), swallowed.map((n) => `${ids[n - 1]}\r\n`).join(''))
  swallowed = []

  const open = (changes = {}) =>
    drill.read('operate/replay.md#replay-named-events', {
      'shop order/18 order/19': `"$(cat ${folder}/ids.txt)"`,
      'order/18': 'order/7',
      'shop/send-confirmation': 'shop/book-parcel',
      ...changes,
    })
  const { words } = await (await open({ ' --with-events': '' }))('replay', 0, 'dry')
  expect(words).toContain(`1 event would be replayed. ${ids[6]} order.placed shop order/7 no follow-up`)
  expect(words).toMatch(/wrote no follow-up event .*--with-events.* may commit again.* returns its old response\./)

  const next = await open()
  await next('replay')
  await drill.run(MINUTE)
  expect(parcels.at(-1)).toEqual(7)
  expect(mails.at(-1)).toEqual(7)
  const dryRun = await next('replay', 0, 'dry')
  expect(dryRun.words).toContain('6 events would be replayed; 1 skipped.')
  expect(dryRun.words).toContain('has later events in group customer-3 of shop. They')
  await next('replay')
  await drill.run(MINUTE)
  for (const effects of [parcels, mails]) expect(effects.toSorted((a, b) => Number(a) - Number(b))).toEqual(upTo(12))
  expect((await drill.type('status')).words).not.toContain('is not finished')
})
