import { expect, it, vi } from 'vitest'
import { redrive } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'
import { openPage } from './open-page.ts'

it('the meter is switched on although "off" is a dead letter, and stays on after that is redriven', async () => {
  const { open, put } = await openPage('docs/guides/recipes.md', { meters: ['meterId'] })
  const received: unknown[] = []
  let isReachable = false
  vi.stubGlobal('fetch', async (url: string, { body }: { body: string }) => {
    if (isReachable) received.push([url, JSON.parse(body)])
    return new Response('', { status: isReachable ? 200 : 503 })
  })
  const shop = openWiredShop({ handlers: [(await open('sync-meter.ts')).syncMeter] })
  const change = async (isOn: boolean): Promise<void> => {
    await put('meters', { meterId: 'm/1', isOn })
    await shop.write({ type: 'meter.changed', group: 'm/1', key: String(isOn), data: {} })
    await shop.run(HOUR)
  }
  const on = ['https://meters.example.com/m%2F1', { isOn: true }]

  await change(false)
  expect(await shop.listed()).toEqual(['false dead'])
  isReachable = true
  await change(true)
  expect(received).toEqual([on])

  await redrive(shop.direct, { ...ANN, select: { all: true }, outOfOrder: true })
  await shop.run()
  expect(received).toEqual([on, on])
  expect(await shop.listed()).toEqual([])
})
