import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Page, Route } from 'playwright-core'
import { omitUndefined } from '../../../src/base/members.ts'
import type { ConsoleOptions } from '../../../src/console/app.ts'
import { serveConsole } from '../../../src/console/serve.ts'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { through } from '../../support/faults/through.ts'
import { startSystem } from '../../support/setups/system.ts'
import { ROOT } from './kit.ts'

type ShopOptions = {
  readonly handlers?: readonly Handler[]
  readonly title?: string
  readonly port?: number
  /** `DescribeTable` reports 40 MB. */
  readonly isLarge?: boolean
  readonly server?: Partial<ConsoleOptions>
  readonly readOldestMessage?: () => Promise<number>
}

/**
 * Serves the read-only console of a shop. Each scan of a check first waits for `faults.beforeScan`. The page can refresh
 * its status at any time, so the status's scan of the GSI does not.
 */
export async function serveShop(pay: () => void = () => {}, options: ShopOptions = {}) {
  const { handlers = [on('order.placed', 'pay', pay)], title = 'Shop/Outbox', port = 0, isLarge } = options
  const { client } = createFakeDynamo()
  const world = await startSystem(client, { shop: { handlers } })
  const faults = { beforeScan: (): unknown => undefined }
  const dynamo = through(client, async ({ name, input }, send) => {
    if (name === 'DescribeTable' && isLarge) return { Table: { TableSizeBytes: 40e6, ItemCount: 40_000 } }
    if (name === 'Scan' && 'Segment' in input) await faults.beforeScan()
    return send()
  })

  const system = { ...world.system, dynamo, ...omitUndefined({ readOldestMessage: options.readOldestMessage }) }
  const about = { mode: 'console', title, options: '' } as const
  const page = pathToFileURL(join(ROOT, 'dist/console/'))
  const running = await serveConsole({ system, about, page, explain: String, ...options.server }, port)
  const stop = async (): Promise<void> => {
    await running.stop()
    await world.stop()
  }
  return { world, faults, url: running.url, [Symbol.asyncDispose]: stop }
}

/** Holds back the page's next request to this endpoint, which `act` must cause. */
export async function holdRequest(page: Page, endpoint: string, act: () => Promise<unknown>): Promise<Route> {
  const { promise, resolve } = Promise.withResolvers<Route>()
  await page.route(`**/api/${endpoint}?*`, (route) => resolve(route), { times: 1 })
  await Promise.all([page.waitForRequest(`**/api/${endpoint}?*`), act()])
  return promise
}

/** Answers a held request, and waits until the page has had its turn to show the response. */
export async function answer(page: Page, route: Route, response: Parameters<Route['fulfill']>[0]): Promise<void> {
  await route.fulfill(response)
  await (await route.request().response())?.finished()
  await page.evaluate('new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))')
}
