import { describe, expect, it } from 'vitest'
import { proves } from '../../support/cases.ts'
import { holds } from '../stage/holds.ts'
import { planOf } from './arbitraries.ts'
import { FOCI } from './foci.ts'
import { play } from './play.ts'

describe('the model of the whole', { timeout: 600_000 }, () => {
  it('writers get the true result, and each transaction is written completely or not at all', () =>
    holds(planOf(FOCI.writers), 120, play))

  it(
    'relay and sweepers keep each group in order if a queue fails',
    proves('many-relays-at-once', 'crossed-destinations', 'one-destination-down'),
    () => holds(planOf(FOCI.order), 100, play),
  )

  it(
    'no event is lost if the stream loses, doubles, shuffles or repeats its records',
    proves('records-shuffled', 'records-dropped-or-doubled'),
    () => holds(planOf(FOCI.stream), 90, play),
  )

  it('rows that become dead and are redriven are sent in their new round', () => holds(planOf(FOCI.rounds), 200, play))

  it('a stream record of an earlier round does not mark a row of a later one', () =>
    holds(planOf(FOCI.returns), 120, play))

  it('a group begins with its first row, also if the index shows a later one first', () =>
    holds(planOf(FOCI.clocks), 50, play))

  it('a refused row of a group becomes dead when it is its turn', proves('refused-for-content'), () =>
    holds(planOf(FOCI.graves), 170, play),
  )

  it('a group for two queues is marked up to the first row that one of them does not have', () =>
    holds(planOf(FOCI.wide), 16, play))

  it('a queue that is down delays no event of a healthy one', () => holds(planOf(FOCI.oneDown), 24, play))

  it('a group with many pending rows keeps its order', () => holds(planOf(FOCI.backlog), 6, play))

  it('a writer that is faster than the queue does not block an invocation', () => holds(planOf(FOCI.pace), 10, play))

  it('what a handler commits is written once, also if the handler fails or the answer is lost', () =>
    holds(planOf(FOCI.commits), 130, play))

  it(
    'handlers that fail, hang or crash use up only their own attempts',
    proves('one-failure-in-batch', 'crashing-neighbor', 'crash-while-dead-lettering'),
    () => holds(planOf(FOCI.crashes), 150, play),
  )

  it('an answer for several rows counts for each of them, also if the next read fails', () =>
    holds(planOf(FOCI.rereads), 60, play))

  it('a message that another process has received is not touched', () => holds(planOf(FOCI.hidden), 70, play))

  it('dead letters are neither lost nor doubled if a process crashes', () => holds(planOf(FOCI.letters), 100, play))

  it('dead letters are redriven although the dead-letter queue has refused all their copies', async () => {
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

  it('an event that comes again after its row has expired is a new event', () => holds(planOf(FOCI.expiry), 90, play))

  it('everything together ends, and keeps every promise', () => holds(planOf(FOCI.all), 70, play))
})
