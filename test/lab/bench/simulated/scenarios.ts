import { PRICES } from '../bill.ts'
import type { Figure, Part } from '../figure.ts'
import { briefFault } from './brief-fault.ts'
import { perMillion, perMonth } from './dollars.ts'
import { batchRequests, busyGroup, groupLimits, timerLateness, writers } from './speed.ts'
import { readWiring } from './wiring.ts'
import { besideWaitingGroups, healthyWorker } from './workers.ts'

/** What a user on AWS waits for and pays, in virtual time. docs/reference/performance.md says what is assumed. */
export const measureScenarios: Part = async (say) => {
  const ours = { wiring: readWiring() }
  const peer = { ...ours, peer: true }
  const figures: Figure[] = []
  const add = (
    key: string,
    label: string,
    value: number,
    more: { peer?: number; atMost?: number; atLeast?: number } = {},
  ): void => {
    const sides = more.peer === undefined ? {} : { sides: { unit: '', ours: value, peer: more.peer } }
    figures.push({
      key,
      label,
      value,
      ...sides,
      ...(more.atMost === undefined ? {} : { bound: { atMost: more.atMost } }),
      ...(more.atLeast === undefined ? {} : { bound: { atLeast: more.atLeast } }),
    })
  }

  say('a busy group')
  const [burst, peerBurst] = [await busyGroup(ours), await busyGroup(peer)]
  add('burstOthersP99Ms', 'burst of 1,000 in a group: p99 of other events, ms', burst.othersP99Ms, {
    peer: peerBurst.othersP99Ms,
    atMost: 500,
  })
  add('burstSeconds', 'burst: seconds until it is sent', burst.seconds, { peer: peerBurst.seconds, atMost: 15 })
  add('burstSentTwice', 'burst: events sent twice', burst.twice, { peer: peerBurst.twice, atMost: 0 })

  say('the limits of one group')
  const [limits, peerLimits] = [await groupLimits(ours), await groupLimits(peer)]
  add('groupRelayPerSecond', 'one group: events a second, relay', limits.relay, { peer: peerLimits.relay })
  add('groupConsumerPerSecond', 'one group: events a second, consumer', limits.consumer, {
    peer: peerLimits.consumer,
    atLeast: 95,
  })
  add(
    'groupCommitPerSecond',
    'one group: events a second, with ctx.commit',
    (await groupLimits({ ...ours, commits: true })).consumer,
    { atLeast: 50 },
  )
  const three = { ...ours, handlers: 3 }
  add(
    'groupThreeHandlersPerSecond',
    'one group: events a second, with three handlers',
    (await groupLimits(three)).consumer,
    { atLeast: 43 },
  )
  add('groupRequests', 'one group: requests for ten events', await batchRequests(ours, 10), {
    peer: await batchRequests(peer, 10),
    atMost: 13,
  })
  add('groupCommitRequests', '  with ctx.commit', await batchRequests({ ...ours, commits: true }, 10), { atMost: 22 })
  add('groupBacklogRequests', '  in an old backlog', await batchRequests(ours, 10, 60_000), { atMost: 23 })
  add('groupThreeHandlersRequests', '  with three handlers', await batchRequests(three, 10), { atMost: 33 })
  add('threeHandlersRequests', 'requests for one event with three handlers', await batchRequests(three, 1), {
    atMost: 6,
  })

  say('writers of one group')
  const [parallel, peerParallel] = [await writers(ours, { atOnce: 500 }), await writers(peer, { atOnce: 500 })]
  add('parallelFailed', '500 calls at once: failed', parallel.failed, { peer: peerParallel.failed, atMost: 0 })
  add('parallelTransactions', '500 calls at once: transactions each', parallel.transactions, {
    peer: peerParallel.transactions,
    atMost: 1.1,
  })
  add('groupWriterPerSecond', 'one group: calls a second, one process', parallel.perSecond)
  const [steady, peerSteady] = [await writers(ours, { rate: 30 }), await writers(peer, { rate: 30 })]
  add('transactP99Ms', '30 calls a second to a group: p99, ms', steady.p99Ms, { peer: peerSteady.p99Ms, atMost: 400 })

  say('timers')
  for (const seconds of [5, 300])
    add(
      `timer${seconds}sP99Ms`,
      `timer ${seconds} s ahead: p99 of lateness, ms`,
      await timerLateness(ours, seconds * 1000),
      { atMost: 2000 },
    )

  say('a brief fault')
  for (const seconds of [0.5, 5, 25]) {
    const fault = await briefFault(ours, seconds)
    const peerFault = await briefFault(peer, seconds)
    add(
      `fault${seconds}sSeconds`,
      `one of two queues throttles for ${seconds} s: longest delay, s`,
      fault.failingSeconds,
      {
        peer: peerFault.failingSeconds,
        atMost: 2 * seconds + 5,
      },
    )
    add(`fault${seconds}sOtherSeconds`, '  at the other queue', fault.healthySeconds, {
      peer: peerFault.healthySeconds,
      atMost: 5,
    })
  }

  say('a worker')
  add('workerRequests', 'healthy worker: requests for an event', await healthyWorker(), { atMost: 1.52 })
  for (const groups of [100, 1000]) {
    const [held, retried] = [await besideWaitingGroups(groups, 'held'), await besideWaitingGroups(groups, 'retried')]
    add(`held${groups}RequestsPerSecond`, `${groups} held groups: idle requests a second`, held.requestsPerSecond, {
      atMost: retried.requestsPerSecond,
    })
    add(`retried${groups}RequestsPerSecond`, '  if they are in a long retry', retried.requestsPerSecond)
    // An idle worker polls every 5 s, so an event waits for half of that on average.
    add(`held${groups}WaitMs`, `${groups} held groups: mean wait of other events, ms`, held.waitMs, { atMost: 2500 })
    add(`retried${groups}WaitMs`, '  if they are in a long retry', retried.waitMs)
  }

  say('dollars')
  for (const rate of [1, 50, 2000]) {
    const label = `dollars for a million at ${rate} a second`
    add(`usdAt${rate}`, label, await perMillion(ours, rate), { peer: await perMillion(peer, rate) })
    add(`usdGroupedAt${rate}`, `${label}, with a group`, await perMillion(ours, rate, true))
  }
  const idle = await perMonth(ours, 0)
  add('usdIdleMonth', 'dollars for a month without events', idle.total, { atMost: 7.8 })
  for (const [part, usd] of Object.entries(idle.parts)) add(`usdIdle.${part}`, `  of which ${part}`, usd)
  const unwatched = await perMonth({ wiring: readWiring({ metrics: false, alarms: false, dashboard: false }) }, 0)
  add('usdIdleStageMonth', '  without metrics, alarms and dashboard', unwatched.total, { atMost: 1.35 })
  const causes = readWiring({ alarms: { causes: true } }).alarms - ours.wiring.alarms
  add('usdCauseAlarmsMonth', 'dollars that `causes: true` adds to a month', causes * PRICES.alarmMonth, {
    atMost: 1.35,
  })
  const timed = await perMonth(ours, 1)
  // Any event at all makes the relay report `Sent` and `Relayed`.
  const traffic = 2 * PRICES.metricMonth
  add('usdTimerMonth', 'dollars for a month with a timer a minute', timed.total - traffic, { atMost: 8.3 })
  add('usdTimerMonthWithMetrics', '  with the metrics Sent and Relayed', timed.total)
  return figures
}
