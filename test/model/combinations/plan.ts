import * as fc from 'fast-check'
import { faultsOf } from '../simulator/fault-arbitraries.ts'
import type { Fault } from '../simulator/faults.ts'

/** The handler `main` takes both types, and can be renamed. The handler `side` takes only `t`. */
export type Lane = 'main' | 'side'
export type EventType = 't' | 'u'
/** `hang` ends with `ctx.signal`, and `deaf` ignores it. `later` is `retryLater`. */
export type Trouble = 'permanent' | 'throw' | 'later' | 'crash' | 'hang' | 'deaf'

/** What a handler does with one event. The first `times` calls of its last page have the `trouble`. */
export type Script = { readonly trouble: Trouble; readonly times: number; readonly pages: number }

export type Write = {
  readonly do: 'write'
  readonly group: 'g' | 'h' | undefined
  readonly type: EventType
  /** Another program has sent the message, so it needs `decode`. */
  readonly isForeign: boolean
} & Readonly<Record<Lane, Script>>

export type Command =
  /** `letter` counts the listed dead letters, and starts again behind the last. */
  | { readonly do: 'redrive one' | 'discard one'; readonly letter: number }
  | { readonly do: 'redrive all' | 'redrive --as' | 'discard old retries' }

export type Step =
  | Write
  | Command
  | { readonly do: 'wait'; readonly minutes: number }
  /** No consumer runs until the oldest message has used this percentage of the queue's retention period. */
  | { readonly do: 'stop'; readonly percent: number }
  | { readonly do: 'rename or roll back' | 'break or fix decode' }

export type Retries = { readonly maxAttempts: number; readonly backoffSeconds: number }

export type Plan = {
  readonly seed: number
  readonly batch: number
  readonly functionSeconds: number
  /** Whether `main` has `onDeadLetter: 'hold'`. */
  readonly holds: boolean
  readonly hasSide: boolean
  /** The options of `main` for each type, and those of `side`. */
  readonly retries: Readonly<Record<EventType | 'side', Retries>>
  readonly faults: readonly Fault[]
  readonly steps: readonly Step[]
}

const oneOf = <const Value>(...values: Value[]): fc.Arbitrary<Value> => fc.constantFrom(...values)
const often = oneOf(false, true, true)
const rarely = oneOf(false, false, true)

/**
 * Each history has only some of the features, which are drawn independently (swarm testing). Those few then meet far
 * more often than in a history that has everything.
 */
const features = fc.record({
  troubles: fc.array(oneOf('crash', 'crash', 'crash', 'deaf', 'deaf', 'hang', 'throw', 'later'), {
    minLength: 1,
    maxLength: 2,
  }),
  mixedAttempts: often,
  pages: rarely,
  longBackoffs: fc.boolean(),
  stops: rarely,
  foreign: fc.boolean(),
  renames: rarely,
  discards: fc.boolean(),
  groups: rarely,
  faults: rarely,
})
type Features = typeof features extends fc.Arbitrary<infer Drawn> ? Drawn : never

/** The values, if the history has their feature. */
const given = <const Value>(isOn: boolean, ...values: Value[]): Value[] => (isOn ? values : [])

/** With `isTroubled`, no handler just succeeds or gives up at once. */
function writesWith(has: Features, isTroubled = false): fc.Arbitrary<Write> {
  const pages = oneOf(1, 1, ...given(has.pages, 2, 14))
  const brief = fc.record({ trouble: oneOf('permanent'), times: oneOf(0, 1, 1, 1), pages })
  const lasting = fc.record({ trouble: oneOf(...has.troubles), times: oneOf(1, 3, 3, 16), pages })
  const script = isTroubled ? lasting : fc.oneof(brief, lasting)
  return fc.record({
    do: oneOf('write'),
    group: oneOf('g', ...given(has.groups, 'h', undefined)),
    type: oneOf('t', 'u'),
    isForeign: has.foreign ? often : oneOf(false),
    main: script,
    side: script,
  })
}

/** A history in which the consumer stops begins with this many events that have the same trouble. */
const BURST = 8

/** A history has up to four acts. In each, events may arrive, time passes, and people change something. */
function stepsWith(has: Features): fc.Arbitrary<Step[]> {
  const wait = fc.record({ do: oneOf('wait'), minutes: oneOf(1, 120, 1500, 1500, 21_000) })
  const stop = fc.record({ do: oneOf('stop'), percent: oneOf(94, 97, 100, 100, 100, 100) })
  const letter = fc.nat({ max: 3 })
  const change = fc.oneof(
    fc.record({ do: oneOf('redrive one'), letter }),
    fc.record({ do: oneOf('redrive one', 'redrive all'), letter }),
    ...given(has.discards, fc.record({ do: oneOf('discard one'), letter })),
    ...given(has.foreign, fc.record({ do: oneOf('break or fix decode') })),
    ...given<fc.Arbitrary<Step>>(
      has.renames,
      fc.record({ do: oneOf('rename or roll back') }),
      fc.record({ do: oneOf('rename or roll back', 'discard old retries') }),
      fc.record({ do: oneOf('redrive --as', 'discard old retries') }),
    ),
  )
  const act = (minWrites: number, maxWrites: number) =>
    fc.tuple(
      fc.array(writesWith(has), { minLength: minWrites, maxLength: maxWrites }),
      fc.oneof(oneOf([]), ...given(has.stops, fc.tuple(stop), fc.tuple(stop), fc.tuple(stop))),
      wait,
      fc.array(change, { minLength: 1, maxLength: 3 }),
    )
  const burst = writesWith(has, true).map((write) => Array.from({ length: has.stops ? BURST : 0 }, () => write))
  return fc.tuple(burst, act(3, 6), fc.array(act(0, 1), { maxLength: 3 }), wait).map((acts) => acts.flat(3))
}

function plansWith(has: Features): fc.Arbitrary<Plan> {
  const retries = (...attempts: number[]): fc.Arbitrary<Retries> =>
    fc.record({
      maxAttempts: oneOf(...attempts),
      backoffSeconds: oneOf(5, ...given(has.longBackoffs, 3600, 86_400, 86_400)),
    })
  const any = retries(1, 2, 5, 30)
  const ofTypes = has.mixedAttempts ? { t: retries(1, 2), u: retries(5, 30) } : { t: any, u: any }
  const requests = ['any', 'BatchExecuteStatement', 'TransactWriteItems', 'ChangeMessageVisibilityBatch']
  return fc.record({
    seed: fc.nat(),
    batch: oneOf(1, 10),
    functionSeconds: oneOf(30, 900),
    holds: fc.boolean(),
    hasSide: rarely,
    retries: fc.record({ ...ofTypes, side: any }),
    faults: has.faults ? faultsOf({ consumer: requests }, [3, 40]) : oneOf([]),
    steps: stepsWith(has),
  })
}

export const plans: fc.Arbitrary<Plan> = fc.noBias(features.chain(plansWith))
