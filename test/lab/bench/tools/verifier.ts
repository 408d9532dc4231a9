import { VERIFIER } from '../../../../src/deployment/deployed-settings.ts'
import { maxVerifiableRows, WORKING_SECONDS_A_DAY } from '../../../../src/deployment/verifier-pace.ts'
import type { OutboxSystem } from '../../../../src/ops/index.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { readVerifierState } from '../../../../src/ops/verify/dynamo-verifier-state.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { DAY, HOUR } from '../../../support/durations.ts'
import type { Figure, Part } from '../figure.ts'
import { expectCount, KEPT_MS, openSampleShop, RATES, ROW_BYTES } from './sample-shop.ts'

/** Lambda gives a function a whole core at this memory size. */
const WHOLE_CORE_MB = 1769
/** Each sample has about this many events to look up. The 2 puts the start of the period between two groups. */
const EVENTS = 27_002

type Scan = { readonly reachMs: number; readonly handlers?: number; readonly memoryMb?: number }

/**
 * How far back a scan that takes so many days looks up events, on average. It goes back to a day before the previous
 * scan began, and the table keeps growing while it runs.
 */
const reachOf = (scanDays: number): number => (1 + Math.max(1, scanDays) + scanDays / 2) * DAY

/** The days that the verifier needs for this scan, for each event a second. */
async function daysPerRate({ reachMs, handlers, memoryMb = VERIFIER.memoryMb }: Scan): Promise<number> {
  const isDaily = reachMs < KEPT_MS
  const shop = await openSampleShop((EVENTS * ROW_BYTES * KEPT_MS) / reachMs / 1024 ** 2, handlers)
  const scan = async (system: OutboxSystem) => {
    const report = await runVerifier(system, { until: shop.now() + DAY, queueUrls: [shop.queue.url] })
    if (report.unaccounted + report.unchecked.length > 0)
      throw new Error(`the verifier reports ${JSON.stringify(report)}`)
    return (await readVerifierState(checkSystem('bench', system)))?.state.last?.checked
  }
  if (isDaily) {
    await shop.time(1, scan)
    shop.advance(reachMs - DAY)
  }

  const from = shop.now() - reachMs
  const events = await shop.fill(Math.min(KEPT_MS, reachMs + HOUR))
  globalThis.gc?.()
  const { result, seconds } = await shop.time(memoryMb / WHOLE_CORE_MB, scan)
  expectCount('the verifier', result, events.filter(({ sentAt }) => sentAt >= from).length)
  return seconds / shop.rate / WORKING_SECONDS_A_DAY
}

/** How long the verifier's scans take, and the rates above which one takes so long that the alarm fires. */
export const measureVerifier: Part = async (say) => {
  const { lateDays } = VERIFIER
  const [early, late] = [reachOf(0), reachOf(lateDays)]
  say('the verifier, with a whole core')
  // These come first, because the CPU matters least for them, and Node has yet to optimize the code.
  const allOnCore = await daysPerRate({ reachMs: KEPT_MS, memoryMb: WHOLE_CORE_MB })
  const longOnCore = await daysPerRate({ reachMs: late, memoryMb: WHOLE_CORE_MB })
  say('the verifier, with its default memory')
  const all = await daysPerRate({ reachMs: KEPT_MS })
  const long = await daysPerRate({ reachMs: late })
  const short = await daysPerRate({ reachMs: early })
  const longForOne = await daysPerRate({ reachMs: late, handlers: 1 })

  /** A longer scan makes the next one look up more events, until their duration settles. */
  const settledHours = (rate: number): number => {
    let days = 0
    for (let scans = 0; scans < 100; scans += 1)
      days = rate * Math.min(all, short + ((long - short) * (reachOf(days) - early)) / (late - early))
    return (days * WORKING_SECONDS_A_DAY) / 3600
  }
  const limit = (key: string, label: string, days: number, atLeast: number): Figure => {
    return { key: `verifierRate${key}`, label, value: lateDays / days, bound: { atLeast } }
  }
  /** `doctor` must not promise more than is measured. */
  const ofDoctor = (handlers: number): number =>
    Math.floor(maxVerifiableRows(KEPT_MS / 1000, handlers) / (KEPT_MS / 1000))

  return [
    ...RATES.map((rate) => ({
      key: `verifierHours${rate}`,
      label: `the verifier's scan, at ${rate} a second: hours of running`,
      value: settledHours(rate),
      bound: { atMost: rate === 50 ? 1.8 : (lateDays * WORKING_SECONDS_A_DAY) / 3600 },
    })),
    limit('', 'the verifier keeps up with: events a second', long, ofDoctor(3)),
    limit('OneHandler', '  with one handler', longForOne, ofDoctor(1)),
    limit('All', '  if it looks up all events', all, 110),
    limit('Core', `  with ${WHOLE_CORE_MB} MB`, longOnCore, 1100),
    limit('CoreAll', '  with that, if it looks up all events', allOnCore, 250),
  ]
}
