import * as fc from 'fast-check'
import type { Fault, FaultKind, Outage, Role } from '../simulator/faults.ts'
import { HINT_PLANS } from '../simulator/hints.ts'
import type { Act, EventType, Phase, Plan, Step, StreamPlan, Trait } from './plan.ts'

/** The mix of steps and faults from which one test's random plans are generated. */
export type Workload = {
  readonly steps: fc.Arbitrary<Step>
  /** Generates the faults of single requests. Default: no such faults. */
  readonly faults?: fc.Arbitrary<Fault>
  readonly acts: readonly Act[]
  readonly maxPhases: number
  /** Generates the idle time after each phase, in seconds. Default: 0 to 40 days. */
  readonly rests?: fc.Arbitrary<number>
  /**
   * Generates the outages of a phase. If `faults` is set, only half of the phases get them. Default: up to two outages
   * of DynamoDB, a queue or the external service.
   */
  readonly phaseOutages?: fc.Arbitrary<readonly Outage[]>
  readonly faultsMs?: Phase['faultsMs']
  readonly skews?: fc.Arbitrary<Plan['skews']>
  readonly stream?: fc.Arbitrary<StreamPlan>
  /** Generates the plan's `refusesFor`: for how many seconds `q2.fifo` rejects events with the trait `refused`. */
  readonly refuses?: fc.Arbitrary<number>
  /** Generates the queues' visibility timeout, in seconds. Default: usually 900, sometimes 20. */
  readonly visibility?: fc.Arbitrary<number>
}

const type = fc.constantFrom<EventType>('one', 'both', 'two')
const group = fc.constantFrom('g', 'h')
const trait = fc.option(fc.constantFrom<Trait>('follow', 'refused'), { nil: undefined, freq: 2 })
/** The start time of a step, in seconds. It is often exactly 0 or 30, so that steps coincide and race. */
const at = fc.oneof(fc.constantFrom(0, 30), fc.nat({ max: 60 }))

function step<const Do extends Step['do'], Parts extends object>(
  name: Do,
  parts: { [Name in keyof Parts]: fc.Arbitrary<Parts[Name]> },
): fc.Arbitrary<{ do: Do; at: number } & Parts> {
  return fc.record({ do: fc.constant(name), at, ...parts }) as never
}

const one = fc.constant<EventType>('one')
const forTwo = fc.constantFrom<EventType>('two', 'both')
const refused = fc.constant<Trait>('refused')
const few = fc.integer({ min: 1, max: 3 })
const key = fc.constantFrom('k', 'l', 'm')
const deep = fc.constant('deep')
const between = (min: number, max: number) => ({ at: fc.integer({ min, max }) })

export const STEPS = {
  auto: step('auto', { group, count: few, type, trait }),
  burst: step('auto', { group, count: fc.integer({ min: 8, max: 12 }), type: one }),
  timers: step('timers', {
    group,
    count: fc.constantFrom(1, 1, 2, 12),
    type,
    seconds: fc.constantFrom(0, 1, 30, 30, 90),
    isNamed: fc.boolean(),
  }),
  numbered: step('numbered', { group, count: few, type }),
  sparse: step('sparse', { group, type }),
  late: step('late', { group, type }),
  keyed: step('keyed', {
    key,
    content: fc.constantFrom(1, 1, 1, 2),
    type,
    onExisting: fc.constantFrom('cancel' as const, 'commit' as const),
    trait,
  }),
  doomed: step('doomed', { key: fc.constantFrom('k', 'x') }),
  elsewhere: step('foreign-region', { key: fc.constant('far') }),
  replay: step('replay-stream', between(30, 150)),
  replayLate: step('replay-stream', between(60, 100)),
  redriveRows: step('redrive-rows', between(0, 150)),
  redriveSoon: step('redrive-rows', between(20, 60)),
  redriveMessages: step('redrive-messages', between(0, 150)),
  byHand: step('redrive-by-hand', between(0, 150)),
  again: step('send-again', {}),
  job: step('job', { key: fc.constantFrom('j1', 'j2') }),
  many: step('many', { key: fc.constantFrom('x', 'y'), count: fc.constant(50) }),
  steady: step('auto', { ...between(0, 3), group: deep, count: fc.constant(40), type: one }),
  long: step('auto', { group: fc.constant('g'), count: fc.constantFrom(30, 60), type }),
  flood: step('flood', { at: fc.constant(0), group: deep, sparse: fc.boolean() }),
  mixed: step('mixed', { ...between(0, 10), group: fc.constantFrom('deep', 'g') }),
  last: step('auto', { ...between(10, 60), group: deep, count: fc.constant(1), type: one }),
  refused: step('keyed', {
    at: fc.oneof(fc.constant(0), fc.nat({ max: 20 })),
    key,
    content: fc.constant(1),
    type: forTwo,
    onExisting: fc.constant('cancel' as const),
    trait: refused,
  }),
  rejectedEvent: step('auto', {
    group: fc.constant('g'),
    count: fc.integer({ min: 2, max: 3 }),
    type: forTwo,
    trait: refused,
  }),
}

/** Where a fault can be injected: a role and an AWS operation. `any` matches every operation of the role. */
export type Place = { readonly role: Role; readonly op: string }

const SENDING = 'SendMessageBatch BatchExecuteStatement Query UpdateItem TransactGetItems BatchGetItem any'.split(' ')
const OPERATIONS: Readonly<Record<Role, readonly string[]>> = {
  writer: ['TransactWriteItems', 'TransactWriteItems', 'Query', 'GetItem'],
  relay: [...SENDING, 'SendMessage'],
  sweeper: SENDING,
  consumer: [
    'BatchExecuteStatement',
    'TransactWriteItems',
    'SendMessage',
    'ChangeMessageVisibilityBatch',
    'BatchGetItem',
    'Effect',
    'any',
  ],
  operator: ['SendMessageBatch', 'DeleteMessageBatch', 'ReceiveMessage', 'UpdateItem', 'Query'],
}

/** Similar faults are grouped, and each group is equally likely, regardless of its size. */
const KINDS: readonly (readonly FaultKind[])[] = [
  ['dropped', 'throttled', 'denied'],
  ['lost', 'retried', 'cut-off'],
  ['slow', 'slow-answer'],
  ['crash-before', 'crash-after', 'crash-answered'],
  ['freeze'],
]

function kindOf(op: string): fc.Arbitrary<FaultKind> {
  const kinds = op.includes('Batch') ? [...KINDS, ['partial' as const]] : KINDS
  return fc.oneof(...kinds.map((alike) => fc.constantFrom(...alike)))
}

export function faultsOf(...roles: readonly Role[]): fc.Arbitrary<Fault> {
  return faultsAt(...roles.flatMap((role) => OPERATIONS[role].map((op) => ({ role, op }))))
}

/**
 * Generates a fault at one of these places. It usually hits one of the first requests, and often the following ones
 * too, so that retries are exhausted.
 */
export function faultsAt(...places: readonly Place[]): fc.Arbitrary<Fault> {
  return fc.constantFrom(...places).chain(({ role, op }) =>
    fc.record({
      role: fc.constant(role),
      op: fc.constant(op),
      nth: fc.oneof(fc.constantFrom(0, 1), fc.nat({ max: 8 })),
      times: fc.constantFrom(1, 1, 2, 3, 3, 4),
      kind: kindOf(op),
      seconds: fc.constantFrom(1, 4, 12, 25, 40, 90),
    }),
  )
}

export function outageOf(...targets: readonly string[]): fc.Arbitrary<Outage> {
  return fc.record({
    target: fc.constantFrom(...targets),
    from: fc.oneof(fc.constant(0), fc.nat({ max: 90 })),
    seconds: fc.constantFrom(5, 30, 100, 240),
    kind: fc.constantFrom('dropped', 'throttled', 'denied'),
  })
}

/** Generates a lasting outage of a part of DynamoDB: one table, or one kind of request. */
export const partialOutage: fc.Arbitrary<Outage> = fc
  .tuple(
    fc.constantFrom<Pick<Outage, 'op' | 'mentions'>>(
      { mentions: '"TableName":"data"' },
      { op: 'TransactWriteItems' },
      { op: 'BatchGetItem' },
      { op: 'BatchGetItem', mentions: '! forgotten' },
    ),
    fc.constantFrom<Pick<Outage, 'kind' | 'takesMs'>>(
      { kind: 'dropped' },
      { kind: 'lost' },
      { kind: 'slow', takesMs: 1900 },
      { kind: 'throttled', takesMs: 5000 },
    ),
    fc.nat({ max: 90 }),
  )
  .map(([part, fault, from]) => ({ target: 'dynamo', from, seconds: 600, ...part, ...fault }))

const outages = fc.array(outageOf('dynamo', 'q1.fifo', 'q2.fifo', 'q1-dead.fifo', 'outside'), { maxLength: 2 })

const lossy: fc.Arbitrary<StreamPlan> = fc.record({
  shards: fc.integer({ min: 1, max: 3 }),
  drops: fc.constantFrom(0, 0.2, 0.6),
  doubles: fc.constantFrom(0, 0.3),
  shuffled: fc.boolean(),
})

/**
 * The idle time after a phase, in seconds. The values outlast SQS's deduplication window (6 minutes), the TTL of
 * relayed outbox rows (22 days), and the TTL of ledger rows (40 days).
 */
const rest = fc.constantFrom(0, 360, 22 * 86_400, 40 * 86_400)

const skew = fc.constantFrom(0, 0, 0, 120, -120)
/** A producer's clock can also be 30 hours ahead. The sweeper must not wait that long to send its rows. */
const writerSkew = fc.constantFrom(0, 0, 0, 120, -120, 30 * 3600)
const clocks = fc.record({ writer: writerSkew, relay: skew, sweeper: skew, consumer: skew })

const refusing = fc.constantFrom(0, 60, 200, 1000)
const hidden = fc.constantFrom(900, 900, 20)

export function planOf(workload: Workload): fc.Arbitrary<Plan> {
  const {
    steps,
    faults,
    acts,
    maxPhases,
    rests = rest,
    phaseOutages = outages,
    refuses = refusing,
    visibility = hidden,
    skews = clocks,
    stream = lossy,
  } = workload
  const phase: fc.Arbitrary<Phase> = fc.record({
    steps: fc.array(steps, { minLength: 1, maxLength: 5 }),
    outages: faults === undefined ? phaseOutages : fc.oneof(fc.constant([]), phaseOutages),
    rest: rests,
    keepsDead: fc.boolean(),
    faultsMs: fc.constant(workload.faultsMs),
  })
  return fc.record({
    seed: fc.nat(),
    phases: fc.array(phase, { minLength: 1, maxLength: maxPhases }),
    faults: faults === undefined ? fc.constant([]) : fc.array(faults, { maxLength: 6 }),
    skews,
    stream,
    refusesFor: refuses,
    visibility,
    scripts: fc.array(fc.array(fc.constantFrom(...acts), { maxLength: 4 }), { minLength: 1, maxLength: 4 }),
    concurrency: fc.integer({ min: 1, max: 3 }),
    batch: fc.constantFrom(1, 3, 10, 10),
    hints: fc.constantFrom('working', ...HINT_PLANS),
  })
}
