import { DEFAULT_MAX_ATTEMPTS } from '../../../../src/base/backoff.ts'
import { forget, type OutboxSystem, replay, verify } from '../../../../src/ops/index.ts'
import { searchEvents } from '../../../../src/ops/replay/search-events.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { itemSize } from '../../../../src/transaction/check-transaction.ts'
import { HOUR } from '../../../support/durations.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import type { Figure, Part, Say } from '../figure.ts'
import { expectCount, groupName, openSampleShop, RATES } from './sample-shop.ts'
import { measureVerifier } from './verifier.ts'

/** Large enough that the start of a scan, which is not yet parallel, counts for little. */
const SAMPLE_MEGABYTES = 520
const AGREED = { onEstimate: () => true }
const BY = { by: 'bench' }

/**
 * How long the tools for incidents take on 21 days of events. Each runs on a sample of the tables, which is the traffic
 * of a low rate. Its requests and CPU time grow in proportion to the rate, and so its time is extrapolated.
 */
export const measureTools: Part = async (say) => [
  ...(await measureCommands(say)),
  ...(await measureVerifier(say)),
  ...(await measureFailure()),
]

async function measureCommands(say: Say): Promise<readonly Figure[]> {
  const shop = await openSampleShop(SAMPLE_MEGABYTES)
  const events = await shop.fill(3 * HOUR)
  const since = (hours: number) => {
    const from = shop.now() - hours * HOUR
    return { from, events: events.filter(({ sentAt }) => sentAt >= from) }
  }

  const figures: Figure[] = []
  /** `atMost` is in hours, for the first of the rates. */
  const measure = async (
    [key, label, atMost]: readonly [string, string, number],
    expected: number,
    command: (system: OutboxSystem) => Promise<number | undefined>,
  ): Promise<void> => {
    say(label)
    const { result, seconds, requests } = await shop.time(1, command)
    expectCount(label, result, expected)
    shop.queue.purge()
    for (const rate of RATES)
      figures.push({
        key: `${key}Hours${rate}`,
        label: `${label}, at ${rate} a second: hours`,
        value: (seconds * rate) / shop.rate / 3600,
        bound: { atMost: (atMost * rate) / 50 },
      })
    figures.push({ key: `${key}Requests50`, label: '  requests at 50 a second', value: (requests * 50) / shop.rate })
  }

  const { from, events: recent } = since(2)
  const search = { from, source: 'shop', data: false, limit: 50_000 }
  await measure(['search', 'search --from 2h', 0.37], recent.length, async (system) => {
    return (await searchEvents(checkSystem('search', system), search)).events.length
  })
  const replaying = { ...AGREED, ...BY, from, source: 'shop', handlers: ['c/ship'] }
  await measure(['replayCount', 'replay --from 2h, a count', 0.37], recent.length, async (system) => {
    return (await replay(system, { ...replaying, dryRun: true })).replayed
  })
  await measure(['replaySend', 'replay --from 2h, sending', 1.1], recent.length, async (system) => {
    return (await replay(system, replaying)).replayed
  })
  await measure(['forgetScan', 'forget --scan', 0.6], 4, async (system) => {
    const customer = { source: 'shop', group: groupName(1) }
    return (await forget(system, customer, { ...BY, scanLedgers: true, dryRun: true, listEvents: true })).events?.length
  })

  const purged = since(1)
  for (const { lose } of purged.events) lose()
  const repair = { ...AGREED, from: purged.from, afterSeconds: 0, repair: BY }
  await measure(['repairPlan', 'verify --repair --from 1h, dry run', 0.38], purged.events.length, async (system) => {
    return (await verify(system, { ...repair, dryRun: true })).planned?.repaired
  })
  await measure(['repair', 'verify --repair --from 1h', 0.7], purged.events.length, async (system) => {
    return (await verify(system, repair)).repaired
  })
  return figures
}

/** The stack of an error in a bundled function. The ledger stores it, so its size must not depend on the checkout. */
const STACK = `Error: refused${'\n    at async chargeCustomer (file:///var/task/index.mjs:1234:56)'.repeat(10)}`

/** Counts the ledger's writes for an event whose handler uses up the default attempts, with those of the index. */
async function measureFailure(): Promise<readonly Figure[]> {
  const shop = openWiredShop({ handler: { maxAttempts: DEFAULT_MAX_ATTEMPTS } })
  shop.fix()
  await shop.order(['first'])
  shop.handle = () => Promise.reject(Object.assign(new Error('refused'), { stack: STACK }))

  let units = 0
  let indexWrites = 0
  shop.rows.onChange(({ before = {}, after = {} }) => {
    units += Math.ceil(Math.max(itemSize(before), itemSize(after)) / 1024)
    const indexed = [before, after].filter(({ openKey }) => openKey !== undefined)
    indexWrites += new Set(indexed.map(({ openShard, openKey }) => `${openShard?.S} ${openKey?.S}`)).size
  })
  await shop.write({ key: 'failing' })
  await shop.run(HOUR)
  expectCount('the list of dead letters', (await shop.listed()).length, 1)
  return [
    {
      key: 'failureWriteUnits',
      label: 'a failing handler: write units in the ledger',
      value: units + indexWrites,
      bound: { atMost: 80 },
    },
    { key: 'failureIndexWrites', label: '  of these, in its index', value: indexWrites, bound: { atMost: 19 } },
  ]
}
