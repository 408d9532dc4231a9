import { DEFAULT_MAX_ATTEMPTS } from '../../../../src/base/backoff.ts'
import { forget, type OutboxSystem, replay, verify } from '../../../../src/ops/index.ts'
import { searchEvents } from '../../../../src/ops/replay/search-events.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { itemSize } from '../../../../src/transaction/check-transaction.ts'
import { HOUR } from '../../../support/durations.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import type { Figure, Part, Say } from '../figure.ts'
import type { Timed } from './machine.ts'
import { expectCount, GROUP_SIZE, groupName, openSampleShop, RATES } from './sample-shop.ts'
import { measureVerifier } from './verifier.ts'

/** A scan is not parallel at its start. The difference of two samples keeps that time out of the extrapolation. */
const SAMPLE_MEGABYTES = { large: 520, small: 65 }
/** `atMost` is in hours, at 50 events a second. */
const COMMANDS = {
  repairPlan: { label: 'verify --repair --from 1h, dry run', atMost: 0.39 },
  repair: { label: 'verify --repair --from 1h', atMost: 0.7 },
  replayCount: { label: 'replay --from 2h, a count', atMost: 0.39 },
  replaySend: { label: 'replay --from 2h, sending', atMost: 1.05 },
  search: { label: 'search --from 2h', atMost: 0.39 },
  forgetScan: { label: 'forget --scan', atMost: 0.62 },
}
type Command = keyof typeof COMMANDS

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
  const large = await timeCommands(SAMPLE_MEGABYTES.large, say)
  const small = await timeCommands(SAMPLE_MEGABYTES.small, () => {})

  return Object.entries(COMMANDS).flatMap(([key, { label, atMost }]) => {
    const at = (rate: number, unit: 'seconds' | 'requests'): number => {
      const [more = Number.NaN, less = Number.NaN] = [large, small].map(({ times }) => times.get(key)?.[unit])
      return less + ((more - less) * (rate - small.rate)) / (large.rate - small.rate)
    }
    return [
      ...RATES.map((rate) => ({
        key: `${key}Hours${rate}`,
        label: `${label}, at ${rate} a second: hours`,
        value: at(rate, 'seconds') / 3600,
        bound: { atMost: (atMost * rate) / 50 },
      })),
      { key: `${key}Requests50`, label: '  requests at 50 a second', value: at(50, 'requests') },
    ]
  })
}

/** Runs each command on one sample, and checks that it has covered all events of its period. */
async function timeCommands(megabytes: number, say: Say) {
  const shop = await openSampleShop(megabytes)
  const events = await shop.fill(3 * HOUR)
  const since = (hours: number) => {
    const from = shop.now() - hours * HOUR
    return { from, events: events.filter(({ sentAt }) => sentAt >= from) }
  }

  const times = new Map<string, Timed<unknown>>()
  const measure = async (
    key: Command,
    expected: number,
    run: (system: OutboxSystem) => Promise<number | undefined>,
  ) => {
    const { label } = COMMANDS[key]
    say(label)
    const timed = await shop.time(1, run)
    expectCount(label, timed.result, expected)
    shop.queue.purge()
    times.set(key, timed)
  }

  const { from, events: recent } = since(2)
  const search = { from, source: 'shop', data: false, limit: 50_000 }
  await measure('search', recent.length, async (system) => {
    return (await searchEvents(checkSystem('search', system), search)).events.length
  })
  const replaying = { ...AGREED, ...BY, from, source: 'shop', handlers: ['c/ship'] }
  await measure('replayCount', recent.length, async (system) => {
    return (await replay(system, { ...replaying, dryRun: true })).replayed
  })
  await measure('replaySend', recent.length, async (system) => {
    return (await replay(system, replaying)).replayed
  })
  await measure('forgetScan', GROUP_SIZE, async (system) => {
    const customer = { source: 'shop', group: groupName(1) }
    return (await forget(system, customer, { ...BY, scanLedgers: true, dryRun: true, listEvents: true })).events?.length
  })

  const purged = since(1)
  for (const { lose } of purged.events) lose()
  const repair = { ...AGREED, from: purged.from, afterSeconds: 0, repair: BY }
  await measure('repairPlan', purged.events.length, async (system) => {
    return (await verify(system, { ...repair, dryRun: true })).planned?.repaired
  })
  await measure('repair', purged.events.length, async (system) => {
    return (await verify(system, repair)).repaired
  })
  return { rate: shop.rate, times }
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
      bound: { atMost: 70 },
    },
    { key: 'failureIndexWrites', label: '  of these, in its index', value: indexWrites, bound: { atMost: 19 } },
  ]
}
