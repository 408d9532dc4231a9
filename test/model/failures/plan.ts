import * as fc from 'fast-check'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import type { Runner } from '../simulator/site.ts'

/** Behind a queue, `strict` holds its group after a dead letter. `loose` continues. */
export const HANDLERS = ['strict', 'loose'] as const
export const MAX_ATTEMPTS = 2
export const LATER_SECONDS = 20

/** What a handler does in one run. After its script, and once faults have stopped, it commits. */
const RUNS = [
  'permanent',
  'permanent',
  'permanent',
  'throw',
  'later',
  'all later',
  'die',
  'commit, die',
  'slow',
] as const

/** What an operator does, or SQS. */
const ACTS = [
  'redrive all',
  'redrive one',
  'redrive strict',
  'redrive in the AWS console',
  'discard',
  'discard',
  'forget',
  'forget',
  'pause',
  'purge dead letters',
  'deliver again',
] as const
export type Act = (typeof ACTS)[number]

const OPERATIONS = {
  consumer: ['BatchExecuteStatement', 'TransactWriteItems', 'TransactWriteItems', 'BatchGetItem', 'SendMessage', 'any'],
  operator: ['TransactWriteItems', 'SendMessageBatch', 'DeleteMessageBatch', 'UpdateItem', 'any'],
}

const script = fc.array(fc.constantFrom(...RUNS), { maxLength: 3 })
/** Few different seconds, so that things happen at the same time. */
const second = fc.constantFrom<number>(0, 0, 1, 6, 40, 41, 90, 200)

export const plansFor = (runner: Runner) =>
  fc.record({
    runner: fc.constant(runner),
    seed: fc.nat(),
    faults: faultsOf(OPERATIONS, [1, 4, 12, 70]),
    outages: outagesOf('dynamo', 'q.fifo', 'q-dead.fifo'),
    batch: fc.constantFrom(1, 10),
    workers: fc.constantFrom(1, 2),
    events: fc.array(
      fc.record({ at: second, group: fc.constantFrom('g', 'g', 'g', 'h', undefined), strict: script, loose: script }),
      { minLength: 1, maxLength: 6, size: 'max' },
    ),
    acts: fc.array(fc.record({ at: second, ms: fc.nat(1000), act: fc.constantFrom(...ACTS), event: fc.nat(5) }), {
      maxLength: 6,
      size: 'max',
    }),
    daysUntilRedrive: fc.constantFrom(0, 60),
  })

export type Plan = ReturnType<typeof plansFor> extends fc.Arbitrary<infer Value> ? Value : never
