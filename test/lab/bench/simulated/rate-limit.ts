import { omitUndefined } from '../../../../src/base/members.ts'
import { peakOf, useOf } from '../../../support/starts.ts'
import { upTo } from '../../../support/up-to.ts'
import type { Bound, Figure, Part } from '../figure.ts'
import { type Limited, type LimitedConsumer, simulateLimited } from './limited-consumer.ts'

type Row = Limited & {
  readonly key: string
  readonly label: string
  readonly play: (system: LimitedConsumer) => unknown
  /** Whether a backlog must use 90 % of the limit. */
  readonly isFull?: boolean
  /** The figures are those of the seed that uses the least of the limit. That must be half of it. */
  readonly seeds?: readonly string[]
  /** The peer would need minutes of CPU time. A smaller row has its figures. */
  readonly isAlone?: boolean
}

const backlog =
  (count: number, groups?: number) =>
  ({ send }: LimitedConsumer): void => {
    for (const n of upTo(count)) send('one', groups === undefined ? undefined : `group-${n % groups}`)
  }

/** Five minutes without a run, half a minute into a backlog. */
const interrupted = (by: 'pauseFor' | 'ledgerDownFor') => async (system: LimitedConsumer) => {
  backlog(2000)(system)
  await system.clock.sleep(30_000)
  await system[by](300_000)
}

async function belowLimit({ clock, send }: LimitedConsumer): Promise<void> {
  for (const _ of upTo(500)) {
    await clock.sleep(-500 * Math.log(1 - clock.random()))
    send()
  }
}

const limit = { runs: 14, perSeconds: 1 }
const FIVE = { runs: 5, perSeconds: 1 }
const HOURLY = { runs: 100, perSeconds: 3600 }
const FAULTS = { kills: 0.05, lostAnswers: 0.02 }
const SEEDS = ['bench', '2', '3', '4', '5']

const ROWS: readonly Row[] = [
  { key: 'below', label: '2 a second, 14 allowed', limit, play: belowLimit },
  { key: 'small', label: '150 at 5 a second', limit: FIVE, play: backlog(150), isFull: true },
  { key: 'large', label: '20,000 at 14 a second', limit, play: backlog(20_000), isFull: true, isAlone: true },
  { key: 'groups', label: '20,000 in 200 groups', limit, play: backlog(20_000, 200), isFull: true, isAlone: true },
  { key: 'fewGroups', label: '2,000 in 200 groups', limit, play: backlog(2000, 200), isFull: true },
  { key: 'hourly', label: '500 at 100 an hour', limit: HOURLY, play: backlog(500), isFull: true },
  { key: 'timeout10', label: '2,000, timeout of 10 s', limit, timeoutSeconds: 10, play: backlog(2000), isFull: true },
  { key: 'timeout3', label: '2,000, timeout of 3 s', limit, timeoutSeconds: 3, play: backlog(2000) },
  {
    key: 'faults',
    label: '2,000, kills and lost answers, worst of 5 seeds',
    limit,
    faults: FAULTS,
    seeds: SEEDS,
    play: backlog(2000),
  },
  { key: 'pause', label: '2,000, a pause', limit, play: interrupted('pauseFor') },
  { key: 'outage', label: '2,000, the ledger is down', limit, play: interrupted('ledgerDownFor') },
]

/** How well `rateLimit` keeps and uses a provider's quota, and what that costs. The peer is `retryLater` alone. */
export const measureRateLimit: Part = async (say) => {
  const figures: Figure[] = []
  for (const row of ROWS) {
    say(row.label)
    const ours = await measureWorst(row)
    const peer = row.isAlone ? undefined : await measure({ ...row, withoutOption: true })
    const add = (name: keyof typeof ours, label: string, bound?: Bound): void => {
      const sides = peer && { unit: '', ours: ours[name], peer: peer[name] }
      figures.push({ key: `${row.key}Limit.${name}`, label, value: ours[name], ...omitUndefined({ sides, bound }) })
    }
    add('peak', `${row.label}: most calls in a period`, { atMost: row.limit.runs })
    add('refused', '  refused calls', { atMost: 0 })
    add('use', '  use of the limit, %', row.isFull ? { atLeast: 90 } : row.seeds && { atLeast: 50 })
    add('receives', '  receives of an event')
    add('writeUnits', '  write units of an event in the ledger')
  }
  say('tenants')
  for (const [key, label, inGroups] of [
    ['tenantsSeconds', '49 tenants behind 4,500 events of another: done after, s', false],
    ['tenantGroupsSeconds', '  with a group for each tenant', true],
  ] as const) {
    const { seconds, peak } = await tenants(inGroups)
    figures.push({ key, label, value: seconds, bound: { atMost: 10 } })
    figures.push({
      key: `${key}.peak`,
      label: '  most calls of a tenant in a second',
      value: peak,
      bound: { atMost: 5 },
    })
  }
  return figures
}

async function measureWorst(row: Row) {
  const all = []
  for (const seed of row.seeds ?? ['bench']) all.push(await measure({ ...row, seed }))
  const worst = all.reduce((one, other) => (other.use < one.use ? other : one))
  return {
    ...worst,
    peak: Math.max(...all.map(({ peak }) => peak)),
    refused: Math.max(...all.map(({ refused }) => refused)),
  }
}

async function measure(row: Row) {
  const { calls, counts, usage } = await simulateLimited(row, row.play)
  const accepted = calls.filter(({ isAccepted }) => isAccepted)
  return {
    peak: peakOf(
      calls.map(({ at }) => at),
      row.limit.perSeconds * 1000,
    ),
    refused: calls.length - accepted.length,
    use:
      100 *
      useOf(
        accepted.map(({ at }) => at),
        row.limit,
      ),
    receives: counts.receives / counts.events,
    writeUnits: usage.writeUnits / counts.events,
  }
}

/** Each tenant may make 5 calls a second. One sends 4,500 events. A second later, 49 others send 10 each. */
async function tenants(inGroups: boolean): Promise<{ readonly seconds: number; readonly peak: number }> {
  let sentAt = 0
  const { calls } = await simulateLimited({ limit: FIVE }, async ({ clock, send }) => {
    const sendAs = (tenant: string): void => send(tenant, inGroups ? tenant : undefined)
    for (const _ of upTo(4500)) sendAs('large')
    await clock.sleep(1000)
    sentAt = clock.now()
    for (const n of upTo(490)) sendAs(`small-${n % 49}`)
  })
  const byTenant = [...Map.groupBy(calls, ({ tenant }) => tenant).values()]
  return {
    seconds: (Math.max(...calls.filter(({ tenant }) => tenant !== 'large').map(({ at }) => at)) - sentAt) / 1000,
    peak: Math.max(
      ...byTenant.map((own) =>
        peakOf(
          own.map(({ at }) => at),
          1000,
        ),
      ),
    ),
  }
}
