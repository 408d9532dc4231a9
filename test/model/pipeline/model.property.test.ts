import { describe, expect, it } from 'vitest'
import { proves } from '../../support/project/cases.ts'
import { holds } from '../simulator/holds.ts'
import { planOf } from './arbitraries.ts'
import { play } from './play.ts'
import { WORKLOADS } from './workloads.ts'

describe('in a pipeline simulation with random faults,', { timeout: 600_000 }, () => {
  it('a producer is never told a wrong outcome for its transaction', () => holds(planOf(WORKLOADS.writers), 120, play))

  it(
    'the relay and the sweeper keep each group in order during a queue outage',
    proves('many-relays-at-once', 'crossed-destinations', 'one-destination-down'),
    () => holds(planOf(WORKLOADS.order), 100, play),
  )

  it(
    'no event is lost if the stream drops, duplicates, reorders or replays its records',
    proves('records-shuffled', 'records-dropped-or-doubled'),
    () => holds(planOf(WORKLOADS.stream), 90, play),
  )

  it('an event that the relay dead-lettered is sent again after a redrive', () =>
    holds(planOf(WORKLOADS.rounds), 200, play))

  it('a stale stream record does not change the state of a redriven outbox row', () =>
    holds(planOf(WORKLOADS.returns), 120, play))

  it('a group is sent in order despite clock skew', () => holds(planOf(WORKLOADS.clocks), 50, play))

  it(
    "the relay sends a group's earlier events before it dead-letters an event that SQS rejects",
    proves('refused-for-content'),
    () => holds(planOf(WORKLOADS.rejectedEvents), 170, play),
  )

  it('an event routed to two queues is marked as relayed only after both have accepted it', () =>
    holds(planOf(WORKLOADS.wide), 16, play))

  it('an outage of one queue does not delay the events for a healthy queue', () =>
    holds(planOf(WORKLOADS.oneDown), 24, play))

  it('a timer joins its group once, and is then handled in order', () => holds(planOf(WORKLOADS.timers), 40, play))

  it('a group with a large backlog of unsent events is sent in order', () => holds(planOf(WORKLOADS.backlog), 6, play))

  it('a relay invocation finishes even if a producer writes faster than the relay can send', () =>
    holds(planOf(WORKLOADS.pace), 10, play))

  it("a handler's commit is applied exactly once despite failures and lost responses", () =>
    holds(planOf(WORKLOADS.commits), 130, play))

  it(
    'a handler that fails, hangs or crashes does not use up the attempts of other events',
    proves('one-failure-in-batch', 'crashing-neighbor', 'crash-while-dead-lettering'),
    () => holds(planOf(WORKLOADS.crashes), 150, play),
  )

  it('a lasting outage of one table or one kind of request uses up no attempt', () =>
    holds(planOf(WORKLOADS.slowOutage), 40, play))

  it("a consumer does not change a message's visibility timeout after SQS has redelivered the message elsewhere", () =>
    holds(planOf(WORKLOADS.hidden), 70, play))

  it('dead letters can be redriven even if every send to the DLQ was denied', async () => {
    const { violations } = await play({
      seed: 0,
      phases: [
        {
          steps: [{ do: 'auto', at: 0, group: 'g', count: 8, type: 'one' }],
          outages: [{ target: 'q1-dead.fifo', from: 0, seconds: 240, kind: 'denied' }],
          rest: 0,
          keepsDead: false,
        },
      ],
      faults: [],
      skews: {},
      stream: { shards: 1, drops: 0, doubles: 0, shuffled: false },
      refusesFor: 0,
      visibility: 900,
      scripts: [['permanent']],
      concurrency: 1,
      batch: 1,
    })
    expect(violations).toEqual([])
  })

  it("once TTL has deleted an event's outbox row, writing the same event delivers it again", () =>
    holds(planOf(WORKLOADS.expiry), 90, play))

  it('delivery finishes and every guarantee holds when all kinds of fault are combined', () =>
    holds(planOf(WORKLOADS.all), 70, play))
})
