import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import * as Sentry from '@sentry/aws-serverless'
import { createConsumer, on, retryLater } from 'dynamodb-outbox/consumer'
import { createBarrier, runOneBatch } from './one-batch.ts'
import { reportErrors } from './report-errors.js'

/*
 * Each report must have only the user and the breadcrumbs of its own event. With `--defaults`, Sentry records `fetch`
 * calls, against the guide's advice, and a report must show the leak.
 */

const hasDefaults = process.argv.includes('--defaults')
const FAILING = ['0', '1', '2', '5', '7']

const provider = createServer((_, response) => response.end()).listen(0, '127.0.0.1')
await once(provider, 'listening')
const host = `127.0.0.1:${(provider.address() as AddressInfo).port}`

type Report = Parameters<typeof Sentry.captureEvent>[0]
const reports: Report[] = []
Sentry.init({
  dsn: `http://key@${host}/1`,
  ...(!hasDefaults && { integrations: [Sentry.nativeNodeFetchIntegration({ breadcrumbs: false })] }),
  transport: () => ({
    send: async ([, items]) => {
      for (const [{ type }, item] of items) if (type === 'event') reports.push(item as Report)
      return {}
    },
    flush: async () => true,
  }),
})

const allHaveCalled = createBarrier()
const allHaveCalledAgain = createBarrier()
let lastCall: Promise<unknown> = Promise.resolve()
const begun = new Set<string>()
const charge = on('order.placed', 'charge', async ({ group = '' }) => {
  if (begun.has(group)) return
  begun.add(group)

  Sentry.setUser({ id: group })
  Sentry.addBreadcrumb({ message: `charging customers/${group}` })
  await (await fetch(`http://${host}/customers/${group}`)).text()
  await allHaveCalled()

  // One at a time, so that the handlers reuse the connections that the first ones have opened.
  lastCall = lastCall.then(async () => (await fetch(`http://${host}/customers/${group}/charges`)).text())
  await lastCall
  await allHaveCalledAgain()
  if (FAILING.includes(group)) throw new Error(`declined ${group}`)
  if (group === '3') throw retryLater()
})

await runOneBatch(() =>
  Sentry.wrapHandler(createConsumer({ name: 'shop', handlers: [charge], around: reportErrors(Sentry) })),
)
provider.close()

const seen = reports.map(({ exception, user, breadcrumbs = [] }) => [
  exception?.values?.[0]?.value,
  user?.id,
  ...new Set(JSON.stringify(breadcrumbs).match(/customers\/\d/g)),
])
const own = FAILING.map((id) => [`declined ${id}`, id, `customers/${id}`])
if (hasDefaults)
  assert.ok(
    seen.some(([, id, ...customers]) => customers.some((one) => one !== `customers/${id}`)),
    'Sentry no longer mixes up breadcrumbs, so the guide can drop its advice',
  )
else assert.deepEqual(seen.sort(), own)
