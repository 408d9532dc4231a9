import * as fc from 'fast-check'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import type { FaultPlan } from '../simulator/simulator.ts'

export type Letter = {
  /** The event's group, or undefined for an ungrouped event. */
  readonly group: 'g' | 'h' | undefined
  /** The handler that used up its attempts, or `sqs` if the queue's redrive policy moved the message to the DLQ. */
  readonly from: 'one' | 'two' | 'sqs'
}

/**
 * A `redrive` command that one or two operators start at the same time, `at` seconds into the run. `half` selects a
 * random half of the events, and `one` selects the dead letters of the handler `one`.
 */
export type Pass = {
  readonly at: number
  readonly operators: number
  readonly select: 'all' | 'none' | 'half' | 'one'
}

/** What a handler does in one run of a redriven event. After the last act of its script, it always succeeds. */
export type Act = 'ok' | 'permanent' | 'throw'

/** The complete input of one run: the initial dead letters, the redrives, the handlers' scripts and the faults. */
export type RedrivePlan = FaultPlan & {
  readonly fifo: boolean
  readonly letters: readonly Letter[]
  /** The number of ungrouped dead letters to create in addition to `letters`. */
  readonly more: number
  readonly passes: readonly Pass[]
  readonly scripts: readonly (readonly Act[])[]
}

/** The mix of dead letters, redrives and faults from which one test's random plans are generated. */
export type Workload = {
  readonly letters: fc.Arbitrary<Letter>
  readonly more: readonly number[]
  readonly selects: readonly Pass['select'][]
  readonly acts: readonly Act[]
  /** If true, the only fault is a `ReceiveMessage` so slow that the messages received earlier become visible again. */
  readonly slow: boolean
}

const group = fc.constantFrom('g' as const, 'g' as const, 'h' as const, undefined)
const ANY = fc.record({ group, from: fc.constantFrom('one' as const, 'two' as const, 'sqs' as const) })
const OF_ONE = fc.record({
  group: fc.constantFrom('g' as const, 'g' as const, 'h' as const),
  from: fc.constant('one' as const),
})

export const WORKLOADS = {
  any: {
    letters: ANY,
    more: [0, 0, 3],
    selects: ['all', 'all', 'none', 'half', 'one'],
    acts: ['ok', 'permanent', 'permanent', 'throw'],
    slow: false,
  },
  order: { letters: OF_ONE, more: [0], selects: ['all'], acts: ['ok'], slow: false },
  many: { letters: ANY, more: [12, 25, 35, 35], selects: ['none', 'half'], acts: ['ok'], slow: true },
} satisfies Record<string, Workload>

const SECONDS = [1, 12, 70, 130]
const OPERATIONS = [
  'SendMessageBatch',
  'SendMessageBatch',
  'SendMessageBatch',
  'DeleteMessageBatch',
  'ReceiveMessage',
  'ChangeMessageVisibilityBatch',
  'GetQueueAttributes',
  'any',
]

/**
 * Generates at most one delay that outlasts the redrive's visibility timeout. If every receive were that slow, the DLQ
 * could return the same ten messages forever.
 */
const oneLapse = faultsOf({ operator: ['ReceiveMessage'] }, [121], true).map((faults) =>
  faults.slice(0, 1).map((fault) => ({ ...fault, times: 1 })),
)

export function planOf({ letters, more, selects, acts, slow }: Workload): fc.Arbitrary<RedrivePlan> {
  const pass = fc.record({
    at: fc.nat({ max: slow ? 900 : 200 }),
    operators: slow ? fc.constant(1) : fc.constantFrom(1, 1, 2),
    select: fc.constantFrom(...selects),
  })
  return fc.record({
    seed: fc.nat(),
    faults: slow ? oneLapse : faultsOf({ operator: OPERATIONS }, SECONDS),
    outages: slow ? fc.constant([]) : outagesOf('q.fifo', 'q', 'q-dead.fifo', 'q-dead'),
    // Slow plans prefer a standard queue. On a FIFO queue, the command receives again for each group, which could hide
    // a scan that ended too early.
    fifo: slow ? fc.constantFrom(true, false, false) : fc.constantFrom(true, true, false),
    letters: fc.array(letters, { maxLength: 9 }),
    more: fc.constantFrom(...more),
    passes: fc.array(pass, { minLength: 1, maxLength: 4 }),
    scripts: fc.array(fc.array(fc.constantFrom(...acts), { maxLength: 2 }), { minLength: 1, maxLength: 3 }),
  })
}
