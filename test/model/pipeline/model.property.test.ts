import { describe, expect, it } from 'vitest'
import { proves } from '../../support/cases.ts'
import { holds } from '../stage/holds.ts'
import { planOf } from './arbitraries.ts'
import { FOCI } from './foci.ts'
import { play } from './play.ts'

describe('in a simulation of the whole pipeline with random faults,', { timeout: 600_000 }, () => {
  it('the outcome that a producer is told matches what its transaction actually wrote', () =>
    holds(planOf(FOCI.writers), 120, play))

  it(
    'relay and sweepers keep each group in order if a queue fails',
    proves('many-relays-at-once', 'crossed-destinations', 'one-destination-down'),
    () => holds(planOf(FOCI.order), 100, play),
  )

  it(
    'no event is lost if the stream drops, duplicates, reorders or replays its records',
    proves('records-shuffled', 'records-dropped-or-doubled'),
    () => holds(planOf(FOCI.stream), 90, play),
  )

  it('an event that the relay dead-lettered is sent again after a redrive', () => holds(planOf(FOCI.rounds), 200, play))

  it('a stale stream record does not change the state of a redriven outbox row', () =>
    holds(planOf(FOCI.returns), 120, play))

  it('a group is sent in order despite clock skew', () => holds(planOf(FOCI.clocks), 50, play))

  it(
    'an event that SQS rejects is dead-lettered only after the earlier events of its group are sent',
    proves('refused-for-content'),
    () => holds(planOf(FOCI.graves), 170, play),
  )

  it("an event for two queues is marked as relayed only once both have accepted it and its group's earlier events", () =>
    holds(planOf(FOCI.wide), 16, play))

  it('an outage of one queue does not delay the events for a healthy queue', () =>
    holds(planOf(FOCI.oneDown), 24, play))

  it('a group with many pending rows keeps its order', () => holds(planOf(FOCI.backlog), 6, play))

  it('a relay invocation finishes even if a producer writes faster than the relay can send', () =>
    holds(planOf(FOCI.pace), 10, play))

  it("a handler's commit is applied exactly once despite failures and lost responses", () =>
    holds(planOf(FOCI.commits), 130, play))

  it(
    'a handler that fails, hangs or crashes does not use up the attempts of other events',
    proves('one-failure-in-batch', 'crashing-neighbor', 'crash-while-dead-lettering'),
    () => holds(planOf(FOCI.crashes), 150, play),
  )

  it('a consumer still uses the successful writes of a ledger batch if reading back a failed write also fails', () =>
    holds(planOf(FOCI.rereads), 60, play))

  it('a consumer does not change the visibility timeout of a message that SQS has redelivered to another process', () =>
    holds(planOf(FOCI.hidden), 70, play))

  it('dead letters are neither lost nor duplicated if a process crashes', () => holds(planOf(FOCI.letters), 100, play))

  it('dead letters can be redriven even if every send to the DLQ was denied', async () => {
    const { breaches } = await play({
      seed: 0,
      chapters: [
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
    expect(breaches).toEqual([])
  })

  it('an event that is written again after TTL has deleted its outbox row is delivered as a new event', () =>
    holds(planOf(FOCI.expiry), 90, play))

  it('delivery finishes and every guarantee holds when all kinds of fault are combined', () =>
    holds(planOf(FOCI.all), 70, play))
})
