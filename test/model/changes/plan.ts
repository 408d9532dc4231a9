import * as fc from 'fast-check'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import type { Fault } from '../simulator/faults.ts'
import type { Edit, Type } from './versions.ts'

export type Runner = 'consumer' | 'worker'

/** One event, and what goes wrong with it. */
export type Arrival = {
  readonly group: string | undefined
  readonly type: Type
  /** `refused` and `fails` last until the operator fixes them. The other two happen once. */
  readonly trouble: 'refused' | 'fails' | 'crashes' | 'sent twice' | undefined
  /** Selects the work that has the trouble. */
  readonly nth: number
}

/** One change of the app, from the traffic before it to the last step of its procedures. */
export type Release = {
  readonly idleMs: number
  /** How long the dead letters of `before` wait for the change. They can outlive their outbox rows, and ledger rows too. */
  readonly agedMs: number
  /** Selects the consumer that is edited. */
  readonly part: number
  /** All of them are in one deployment. */
  readonly edits: readonly Edit[]
  /** A worker has neither of these. The edits come with the last deployment of a move, unless it `isAlone`. */
  readonly also: 'move' | 'rename the consumer' | undefined
  readonly moves: { readonly nth: number; readonly count: number; readonly isAlone: boolean }
  /** How long both versions run. */
  readonly overlapMs: number
  /** It comes before the operator has done any step after the deployment. A move is never rolled back. */
  readonly rollback: { readonly lastsMs: number; readonly returns: boolean } | undefined
  /** Whether a consumer's new handler also gets the events of `before`. */
  readonly backfills: boolean
  /** The guide asks to resolve dead letters before some changes. If false, those of `before` came after that step. */
  readonly isTidy: boolean
  /** Whether each deployment fixes the troubles that began before it. */
  readonly fixes: boolean
  readonly traffic: Readonly<Record<'before' | 'during' | 'after' | 'rolledBack' | 'returned', readonly Arrival[]>>
}

export type Plan = {
  readonly seed: number
  readonly faults: readonly Fault[]
  /** The types of each handler's works. */
  readonly first: readonly (readonly Type[])[]
  readonly releases: readonly Release[]
}

/** A value that is listed twice is twice as likely. Plans shrink toward the first one. */
const oneOf = <const Values extends readonly unknown[]>(...values: Values): fc.Arbitrary<Values[number]> =>
  fc.constantFrom(...values)

const nth = fc.nat({ max: 11 })
const types = oneOf(['t'], ['t'], ['t', 't'], ['t', 't'], ['t', 'u'])

const arrival = fc.record<Arrival>({
  group: oneOf('g', 'g', 'g', 'h', undefined),
  type: oneOf('t', 't', 't', 't', 'u'),
  trouble: oneOf(
    ...Array<undefined>(7).fill(undefined),
    'refused',
    'refused',
    'fails',
    'fails',
    'crashes',
    'sent twice',
  ),
  nth,
})
/** A dead letter with events behind it in its group, which single draws would seldom make. */
const heldGroup = fc
  .array(arrival, { minLength: 2, maxLength: 4 })
  .map((all) => all.map((one, n): Arrival => ({ ...one, group: 'g', ...(n === 0 && { trouble: 'refused' }) })))
const arrivals = fc.oneof({ weight: 3, arbitrary: fc.array(arrival, { maxLength: 3 }) }, heldGroup)

const edit = fc.record<Edit>({ kind: oneOf('add', 'add', 'remove', 'replace', 'rename', 'split', 'merge'), nth, types })

const release = fc.record<Release>({
  idleMs: oneOf(0, 0, 3 * HOUR, 3 * DAY, 60 * DAY),
  agedMs: oneOf(0, 0, 0, 0, 22 * DAY, 40 * DAY),
  part: oneOf(0, 0, 0, 1, 2),
  edits: fc.array(edit, { minLength: 1, maxLength: 2 }),
  also: oneOf(undefined, undefined, undefined, undefined, 'move', 'move', 'move', 'rename the consumer'),
  moves: fc.record({ nth, count: oneOf(1, 1, 2), isAlone: fc.boolean() }),
  overlapMs: oneOf(0, 0, MINUTE / 2, 10 * MINUTE),
  rollback: fc.option(fc.record({ lastsMs: oneOf(0, 3 * HOUR), returns: oneOf(true, true, false) }), {
    nil: undefined,
    freq: 2,
  }),
  backfills: fc.boolean(),
  isTidy: oneOf(false, false, true),
  fixes: fc.boolean(),
  traffic: fc.record({ before: arrivals, during: arrivals, after: arrivals, rolledBack: arrivals, returned: arrivals }),
})

/** The requests that can fail, and about how many of each a history makes. */
const CONSUMER_PLACES = [
  ['consumer', 'TransactWriteItems', 60],
  ['consumer', 'BatchExecuteStatement', 100],
  ['consumer', 'UpdateItem', 30],
  ['consumer', 'any', 400],
] as const
const OPERATOR_PLACES = [
  ['operator', 'TransactWriteItems', 8],
  ['operator', 'UpdateItem', 20],
  ['operator', 'SendMessageBatch', 8],
  ['operator', 'any', 2000],
] as const

/** A command retries some requests by itself, so its faults can hit several in a row. */
const faultsAt = (places: typeof CONSUMER_PLACES | typeof OPERATOR_PLACES, maxLength: number) =>
  fc.array(
    oneOf(...places).chain(([role, op, max]) =>
      fc.record<Fault>({
        role: fc.constant(role),
        op: fc.constant(op),
        nth: fc.nat({ max }),
        times: role === 'operator' ? oneOf(1, 1, 4) : fc.constant(1),
        kind: oneOf('lost', 'lost', 'dropped', 'crash-before', 'crash-after'),
        seconds: fc.constant(0),
      }),
    ),
    { maxLength },
  )

/** Without bias, because fast-check would otherwise put most faults of a short run on the first requests. */
export const plans: fc.Arbitrary<Plan> = fc.noBias(
  fc.record<Plan>({
    seed: fc.nat(),
    faults: fc.tuple(faultsAt(CONSUMER_PLACES, 6), faultsAt(OPERATOR_PLACES, 10)).map((both) => both.flat()),
    first: fc.array(types, { minLength: 2, maxLength: 3 }),
    releases: fc.array(release, { minLength: 2, maxLength: 4 }),
  }),
)

/** One release that splits a handler whose dead letter is older than its outbox row. `plans` seldom has one. */
export const lateSplits: fc.Arbitrary<Plan> = plans.map(({ releases, ...plan }) => ({
  ...plan,
  first: [['t', 't']],
  releases: releases.slice(0, 1).map((one) => ({
    ...one,
    agedMs: one.agedMs || 22 * DAY,
    edits: [{ kind: 'split', nth: 0, types: [] }],
    also: undefined,
    isTidy: false,
    // Only a split that stays moves the dead letter.
    rollback: one.rollback && { ...one.rollback, returns: true },
    traffic: { ...one.traffic, before: [{ group: 'g', type: 't', trouble: 'refused', nth: 0 }, ...one.traffic.before] },
  })),
}))

/** One release that moves a handler and renames another, in a canary. `plans` seldom has one. */
export const renamesInMoves: fc.Arbitrary<Plan> = plans.map(({ releases, ...plan }) => ({
  ...plan,
  faults: [],
  releases: releases.slice(0, 1).map((one) => ({
    ...one,
    idleMs: 0,
    agedMs: 0,
    edits: [{ kind: 'rename', nth: one.edits[0]?.nth ?? 0, types: [] }],
    also: 'move',
    overlapMs: 10 * MINUTE,
    rollback: undefined,
  })),
}))
