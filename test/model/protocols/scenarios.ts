import type { NewEvent } from '../../../src/event/event.ts'
import type { Scenario } from '../simulator/search/scenario.ts'
import { START } from '../simulator/simulator.ts'
import { handlers } from './handlers.ts'
import { type Call, producers } from './producers.ts'
import { firing, relays } from './relays.ts'

const write = (...events: readonly Partial<NewEvent>[]): Call => ({
  events: events.map((event) => ({ source: 'shop', type: 'one', data: null, ...event })),
})
const TOMORROW = { deliverAt: START + 86_400_000 }
const SOON = { deliverAt: START + 5000 }
const KEYED = write({ key: 'k' })
const GROUPED = write({ group: 'g' })
const SCHEDULE = write({ key: 'k', ...TOMORROW })
const CANCEL: Call = { cancels: [{ source: 'shop', key: 'k' }] }
const SET = write({ timer: 't', ...TOMORROW })
const CLEAR: Call = { cancels: [{ source: 'shop', timer: 't' }] }
const Item = { pk: { S: 'lock' }, sk: { S: '-' } }
const LOCK: Call = {
  ...GROUPED,
  writes: [{ Put: { TableName: 'data', Item, ConditionExpression: 'attribute_not_exists(pk)' } }],
}

const ONE = { events: ['g1'] }
const TWO = { events: ['g1', 'g2'] }
const RETRY = { options: { maxAttempts: 2 } }
const DIES = { runs: { 'a g1': ['permanent'] } } as const
const DEAD = { ...ONE, ...DIES, startsAtRest: true }
const HELD = { ...TWO, ...DIES, options: { onDeadLetter: 'hold' } } as const
const LIMITED = { events: ['k1', 'k2'], options: { rateLimit: { runs: 1, perSeconds: 10 } } }

const scenario = (name: string, faults: number, open: Scenario['open']): Scenario => ({ name, faults, open })

export const SCENARIOS: readonly Scenario[] = [
  scenario('keys/twice', 2, () => producers([KEYED, KEYED])),
  scenario('keys/other-content', 2, () => producers([KEYED, write({ key: 'k', data: 1 })])),
  scenario('keys/partly-stored', 2, () =>
    producers([{ ...write({ key: 'k' }, { key: 'l' }), onExisting: 'commit' }, KEYED]),
  ),
  scenario('groups/race', 2, () => producers([GROUPED, GROUPED])),
  scenario('groups/keyed', 1, () =>
    producers([write({ group: 'g', key: 'k' }), GROUPED, write({ group: 'g', key: 'k' })]),
  ),
  scenario('groups/midnight', 1, () => producers([GROUPED, GROUPED], [GROUPED], 120_000)),
  scenario('groups/condition', 2, () => producers([LOCK, LOCK])),
  scenario('timers/cancel-first', 2, () => producers([CANCEL, SCHEDULE])),
  scenario('timers/cancel-twice', 2, () => producers([CANCEL, CANCEL], [SCHEDULE])),
  scenario('timers/cancel-around', 1, () => producers([CANCEL, SCHEDULE, CANCEL])),
  scenario('timers/write-canceled', 1, () => producers([SCHEDULE, SCHEDULE], [CANCEL])),
  scenario('timers/cancel-too-late', 1, () => producers([CANCEL, KEYED])),
  scenario('timers/set-twice', 2, () => producers([SET, SET])),
  scenario('timers/clear-and-set', 1, () => producers([CLEAR, SET], [SET])),
  scenario('timers/clear-twice', 1, () => producers([CLEAR, CLEAR], [SET])),
  scenario('timers/clear-first', 1, () => producers([CLEAR, SET])),
  scenario('timers/fire-or-cancel', 1, () => firing(write({ key: 'k', ...SOON }), ['wake-up', CANCEL])),
  scenario('timers/set-or-fire', 1, () => firing(write({ timer: 't', deliverAt: START + 1500 }), [SET, 'sweep'])),
  scenario('timers/fire-or-clear', 1, () => firing(write({ timer: 't', ...SOON }), ['wake-up', CLEAR])),
  scenario('timers/join-or-cancel', 1, () => firing(write({ key: 'k', group: 'g', ...SOON }), ['wake-up', CANCEL])),
  scenario('timers/join-or-write', 1, () => firing(write({ key: 'k', group: 'g', ...SOON }), ['wake-up', GROUPED])),
  scenario('timers/join-twice', 1, () => firing(write({ key: 'k', group: 'g', ...SOON }), ['wake-up', 'wake-up'])),

  scenario('relay/one-event', 2, () => relays({ types: ['one'], acts: [[1], 'sweep'] })),
  scenario('relay/group', 1, () => relays({ types: ['both', 'one'], acts: [[1, 2], 'sweep'] })),
  scenario('relay/sweeper-first', 1, () => relays({ types: ['one', 'both'], acts: ['sweep', [2]] })),
  scenario('relay/rejected', 1, () => relays({ types: ['both'], rejects: 1, acts: [[1], 'sweep', 'redrive'] })),
  scenario('relay/behind-rejected', 1, () => relays({ types: ['two', 'two', 'two'], rejects: 2, acts: [[1, 2, 3]] })),
  scenario('hand-overs/missed-record', 2, () => relays({ types: ['one', 'one'], hints: 'working', acts: [[2]] })),
  scenario('hand-overs/next-batch', 1, () =>
    relays({ types: ['one', 'one', 'one'], hints: 'working', acts: [[2], [3]] }),
  ),
  scenario('hand-overs/retry', 1, () =>
    relays({ types: ['both', 'both'], hints: 'working', throttledMs: 1500, acts: [[1], [2]] }),
  ),
  scenario('hand-overs/sweeper', 1, () => relays({ types: ['one', 'one'], hints: 'working', acts: [[2], 'sweep'] })),

  scenario('consumer/one-event', 2, () => handlers(ONE)),
  scenario('consumer/group', 2, () => handlers(TWO)),
  scenario('consumer/no-commit', 1, () =>
    handlers({ ...TWO, runs: { 'a g1': ['return', 'return'], 'a g2': ['return', 'return'] } }),
  ),
  scenario('consumer/two-handlers', 1, () => handlers({ ...TWO, handlers: ['a', 'b'], followsUp: true })),
  scenario('consumer/retries', 1, () => handlers({ ...TWO, ...RETRY, runs: { 'a g1': ['throw', 'later'] } })),
  scenario('consumer/withdrawal', 1, () => handlers({ ...TWO, ...RETRY, runs: { 'a g1': ['conflict'] } })),
  scenario('consumer/cancel', 1, () => handlers({ ...ONE, commands: ['schedule'] })),
  scenario('consumer/poison', 1, () =>
    handlers({ events: ['k1', 'k2'], ...RETRY, runs: { 'a k1': ['crash', 'crash', 'crash'] } }),
  ),
  scenario('consumer/duplicate', 1, () =>
    handlers({ ...ONE, ...RETRY, runs: { 'a g1': ['throw', 'linger'] }, isStandard: true, commands: ['duplicate g1'] }),
  ),

  scenario('dead-letters/store', 2, () => handlers({ ...ONE, ...DIES })),
  scenario('dead-letters/redrive', 1, () => handlers({ ...ONE, ...DIES, commands: ['redrive'] })),
  scenario('dead-letters/redrive-in-sqs', 1, () => handlers({ ...ONE, ...DIES, commands: ['redrive-in-sqs'] })),
  scenario('dead-letters/hold', 1, () => handlers(HELD)),
  scenario('dead-letters/release', 1, () => handlers({ ...HELD, startsAtRest: true, commands: ['redrive'] })),

  scenario('operator/discard', 2, () => handlers({ ...DEAD, commands: ['discard g1'] })),
  scenario('operator/redrive-and-discard', 1, () => handlers({ ...DEAD, commands: ['redrive', 'discard g1'] })),
  scenario('operator/discard-and-redrive', 1, () => handlers({ ...DEAD, commands: ['discard g1', 'redrive'] })),
  scenario('operator/discard-held', 1, () => handlers({ ...HELD, startsAtRest: true, commands: ['discard g1'] })),
  scenario('operator/stop', 1, () => handlers({ ...TWO, runs: { 'a g1': ['linger'] }, commands: ['stop g2'] })),
  scenario('operator/forget', 1, () => handlers({ ...ONE, ...DIES, commands: ['forget g1'] })),
  scenario('operator/forget-parked', 1, () => handlers({ ...HELD, commands: ['forget g2'] })),

  scenario('pages/two', 2, () => handlers({ ...ONE, pages: 2 })),
  scenario('pages/dead-letter', 1, () =>
    handlers({ ...TWO, pages: 2, followsUp: true, runs: { 'a g1': ['commit', 'permanent'] } }),
  ),
  scenario('pages/stop', 1, () => handlers({ ...ONE, pages: 2, commands: ['stop g1'] })),

  scenario('rate-limits/one-event', 2, () => handlers({ ...LIMITED, events: ['k1'] })),
  scenario('rate-limits/two-invocations', 1, () => handlers({ ...LIMITED, batch: 1 })),
  scenario('rate-limits/crash', 1, () => handlers({ ...LIMITED, runs: { 'a k1': ['crash'] } })),

  scenario('workers/one-event', 2, () => handlers({ ...ONE, workers: 1 })),
  scenario('workers/race', 1, () => handlers({ ...TWO, workers: 2 })),
  scenario('workers/redrive', 1, () => handlers({ ...ONE, ...DIES, workers: 1, commands: ['redrive'] })),
  scenario('workers/pages', 1, () => handlers({ ...ONE, pages: 2, workers: 1 })),
  scenario('workers/rate-limit', 1, () => handlers({ ...LIMITED, workers: 1 })),
]
