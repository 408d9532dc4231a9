import * as fc from 'fast-check'
import { faultsAt, faultsOf, outageOf, partialOutage, STEPS, type Workload } from './arbitraries.ts'
import type { Act, StreamPlan } from './plan.ts'

const CRASHES: readonly Act[] = ['ok', 'throw', 'permanent', 'busy', 'hang', 'die', 'slow']
const COMMITS: readonly Act[] = [
  'ok',
  'throw',
  'commit-throw',
  'commit-swallow',
  'commit-unawaited',
  'commit-late',
  'commit-after',
  'own-condition',
]

const SKEW = fc.constantFrom(0, 0, 0, 120, -120)

/** The steps of the workload `all`. Those that write dozens of events are left out, because they are slow. */
const COMMON = [
  STEPS.auto,
  STEPS.burst,
  STEPS.numbered,
  STEPS.sparse,
  STEPS.late,
  STEPS.keyed,
  STEPS.doomed,
  STEPS.elsewhere,
  STEPS.replay,
  STEPS.redriveRows,
  STEPS.redriveMessages,
  STEPS.again,
  STEPS.job,
  STEPS.byHand,
]

/** Generates a stream with one shard. It loses records at one of the rates in `drops`, and duplicates at `doubles`. */
function losing(drops: readonly number[], doubles: number): fc.Arbitrary<StreamPlan> {
  return fc.record({
    shards: fc.constant(1),
    drops: fc.constantFrom(...drops),
    doubles: fc.constant(doubles),
    shuffled: fc.constant(false),
  })
}

/** One workload for each test. Each stresses one part of the pipeline, but the whole pipeline runs and is checked. */
export const WORKLOADS = {
  writers: {
    steps: fc.oneof(STEPS.keyed, STEPS.job, STEPS.auto, STEPS.numbered, STEPS.doomed),
    faults: faultsOf('writer'),
    acts: ['ok'],
    maxPhases: 2,
  },
  order: {
    steps: fc.oneof(STEPS.auto, STEPS.burst, STEPS.numbered, STEPS.sparse, STEPS.sparse, STEPS.redriveRows),
    faults: faultsOf('relay', 'sweeper'),
    acts: ['ok'],
    maxPhases: 1,
    phaseOutages: fc.array(outageOf('q1.fifo', 'q2.fifo'), { minLength: 1, maxLength: 2 }),
  },
  stream: {
    steps: fc.oneof(STEPS.auto, STEPS.keyed, STEPS.late, STEPS.replay, STEPS.replay, STEPS.elsewhere, STEPS.many),
    faults: faultsOf('relay', 'sweeper'),
    acts: ['ok'],
    maxPhases: 2,
    rests: fc.constantFrom(0, 360),
    phaseOutages: fc.array(outageOf('q1.fifo', 'q2.fifo'), { minLength: 1, maxLength: 2 }),
  },
  rounds: {
    steps: fc.oneof(STEPS.refused, STEPS.refused, STEPS.keyed, STEPS.redriveRows, STEPS.replay),
    faults: faultsOf('relay', 'sweeper'),
    acts: ['ok'],
    maxPhases: 1,
  },
  returns: {
    steps: fc.oneof(STEPS.refused, STEPS.redriveSoon, STEPS.replayLate),
    faults: faultsOf('relay'),
    acts: ['ok'],
    maxPhases: 1,
    phaseOutages: fc.constant([]),
    skews: fc.constant({}),
    stream: losing([0.4, 0.6], 0.3),
    refuses: fc.constant(60),
  },
  clocks: {
    steps: STEPS.sparse,
    faults: faultsOf('sweeper'),
    acts: ['ok'],
    maxPhases: 1,
    skews: fc.record({ writer: fc.constantFrom(120, -120), sweeper: fc.constantFrom(0, 0, 120, -120) }),
    stream: losing([0.6, 0.9], 0),
  },
  rejectedEvents: {
    steps: fc.oneof(STEPS.rejectedEvent, STEPS.rejectedEvent, STEPS.redriveRows),
    faults: faultsAt(
      { role: 'relay', op: 'BatchExecuteStatement' },
      { role: 'relay', op: 'UpdateItem' },
      { role: 'sweeper', op: 'BatchExecuteStatement' },
      { role: 'sweeper', op: 'UpdateItem' },
    ),
    acts: ['ok'],
    maxPhases: 1,
    phaseOutages: fc.array(outageOf('q1.fifo'), { minLength: 1, maxLength: 1 }),
  },
  wide: {
    steps: fc.oneof(STEPS.mixed, STEPS.mixed, STEPS.last),
    faults: faultsOf('relay', 'sweeper'),
    acts: ['ok'],
    maxPhases: 1,
    phaseOutages: fc.array(outageOf('q2.fifo'), { minLength: 1, maxLength: 1 }),
  },
  oneDown: {
    steps: fc.oneof(STEPS.long, STEPS.long, STEPS.long, STEPS.auto, STEPS.rejectedEvent, STEPS.refused),
    acts: ['ok'],
    maxPhases: 1,
    phaseOutages: outageOf('q1.fifo', 'q2.fifo').map((outage) => [{ ...outage, from: 0, seconds: 1000 }]),
    skews: fc.constant({}),
    stream: losing([0, 0, 0.6], 0),
  },
  timers: {
    steps: fc.oneof(STEPS.timers, STEPS.timers, STEPS.auto, STEPS.burst, STEPS.replay),
    faults: fc.oneof(
      faultsOf('writer', 'relay', 'sweeper', 'consumer'),
      faultsAt({ role: 'relay', op: 'TransactWriteItems' }, { role: 'sweeper', op: 'TransactWriteItems' }),
    ),
    acts: ['ok', 'ok', 'throw', 'permanent'],
    maxPhases: 2,
    rests: fc.constantFrom(0, 22 * 86_400),
    // A producer whose clock is a day ahead would set its timers for tomorrow.
    skews: fc.record({ writer: SKEW, relay: SKEW, sweeper: SKEW }),
  },
  backlog: {
    steps: fc.oneof(STEPS.flood, STEPS.last),
    faults: faultsOf('relay', 'sweeper'),
    acts: ['ok'],
    maxPhases: 1,
  },
  pace: {
    steps: STEPS.steady,
    faults: faultsOf('relay'),
    acts: ['ok'],
    maxPhases: 1,
  },
  commits: {
    steps: fc.oneof(STEPS.keyed, STEPS.auto),
    faults: faultsAt(
      { role: 'consumer', op: 'TransactWriteItems' },
      { role: 'consumer', op: 'TransactWriteItems' },
      { role: 'consumer', op: 'BatchExecuteStatement' },
    ),
    acts: COMMITS,
    maxPhases: 1,
  },
  crashes: {
    steps: fc.oneof(STEPS.burst, STEPS.auto, STEPS.keyed),
    faults: faultsOf('consumer'),
    acts: CRASHES,
    maxPhases: 1,
  },
  slowOutage: {
    steps: fc.oneof(STEPS.auto, STEPS.keyed),
    acts: ['ok', 'ok', 'throw', 'die', 'slow', 'commit-swallow', 'commit-unawaited'],
    maxPhases: 1,
    phaseOutages: fc.array(partialOutage, { minLength: 1, maxLength: 2 }),
    faultsMs: 600_000,
    skews: fc.constant({}),
  },
  hidden: {
    steps: fc.oneof(STEPS.keyed, STEPS.burst, STEPS.auto),
    faults: faultsAt({ role: 'consumer', op: 'ChangeMessageVisibilityBatch' }),
    acts: ['ok', 'throw', 'busy', 'slow'],
    maxPhases: 1,
    visibility: fc.constant(20),
  },
  expiry: {
    steps: fc.oneof(STEPS.auto, STEPS.auto, STEPS.again, STEPS.keyed, STEPS.job),
    faults: faultsOf('writer', 'consumer'),
    acts: ['ok', 'ok', 'throw', 'permanent'],
    maxPhases: 3,
    rests: fc.constantFrom(22 * 86_400, 40 * 86_400),
  },
  all: {
    steps: fc.oneof(...COMMON),
    faults: faultsOf('writer', 'relay', 'sweeper', 'consumer', 'operator'),
    acts: [...CRASHES, ...COMMITS],
    maxPhases: 3,
  },
} satisfies Record<string, Workload>
