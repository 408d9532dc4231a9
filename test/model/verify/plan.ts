import * as fc from 'fast-check'

/** Handlers with their types. `ship` holds its group behind a dead letter. Version 2 has renamed `mail`. */
export const VERSIONS: readonly Readonly<Record<string, string>>[] = [
  { ship: 'a', mail: 'a' },
  { ship: 'a', mail: 'a', index: 'a', track: 'b' },
  { ship: 'a', notify: 'a', track: 'b' },
  { ship: 'a', mail: 'a', notify: 'a', index: 'a', track: 'b' },
]
/** The version that is deployed for the repair. */
export const EVERY_HANDLER = 3
export const HANDLERS = [...new Set(VERSIONS.flatMap(Object.keys))]

const one = <const Value>(...values: Value[]) => fc.constantFrom(...values)
const step = <const Name, Fields>(name: Name, fields: { [Key in keyof Fields]: fc.Arbitrary<Fields[Key]> }) =>
  fc.record(fields as never).map((values) => ({ do: name, ...(values as Fields) }))
const version = one(0, 1, 2)
const handler = one(...HANDLERS)

const STEPS = [
  [
    12,
    step('write', {
      type: one('a', 'a', 'b'),
      group: one('g', 'g', 'h', undefined),
      /** What this handler does with the event until the cause is fixed. */
      handler: one('ship', 'ship', ...HANDLERS),
      handlerFault: one(undefined, undefined, 'dies', 'waits'),
    }),
  ],
  [7, step('run', {})],
  // With two versions it is a canary, and with an earlier one a rollback.
  [4, step('deploy', { versions: fc.uniqueArray(version, { minLength: 1, maxLength: 2 }) })],
  [1, step('route', { types: one<readonly string[]>(['a'], ['a', 'b'], ['b']) })],
  [4, step('purge', {})],
  [1, step('pause', { handler })],
  [1, step('resume', {})],
  [1, step('fix', {})],
  [2, step('redrive', {})],
  [2, step('discard', {})],
  [1, step('backfill', { handler })],
  [2, step('verify', {})],
] as const

/** One version runs, and an operator does what the output says. */
const ADVICE_STEPS = [
  [
    14,
    step('write', {
      type: one('a', 'a', 'b'),
      group: one('g', 'g', 'h', undefined),
      handler: one('ship', 'ship', 'mail', 'index', 'track'),
      handlerFault: one(undefined, undefined, undefined, 'dies', 'waits', 'pauses'),
    }),
  ],
  [4, step('run', {})],
  [3, step('receive', {})],
  [2, step('purge', {})],
  [2, step('pause', { name: one('c', 'c/ship', 'c/mail', 'c/track') })],
  [1, step('resume', {})],
  [1, step('fix', {})],
  [2, step('redrive', {})],
  [3, step('wait', {})],
  [1, step('advice', { line: one('verify', 'verify --after-seconds 0 --repair --yes', 'verify --repair --yes') })],
] as const

type ValueOf<Arbitrary> = Arbitrary extends fc.Arbitrary<infer Value> ? Value : never
export type Step = ValueOf<(typeof STEPS)[number][1]>
export type Plan = { readonly first: number; readonly steps: readonly Step[] }

const steps = fc.oneof(...STEPS.map(([weight, arbitrary]) => ({ weight, arbitrary: arbitrary as fc.Arbitrary<Step> })))
export type AdviceStep = ValueOf<(typeof ADVICE_STEPS)[number][1]>
export const advicePlans: fc.Arbitrary<readonly AdviceStep[]> = fc.array(
  fc.oneof(
    ...ADVICE_STEPS.map(([weight, arbitrary]) => ({ weight, arbitrary: arbitrary as fc.Arbitrary<AdviceStep> })),
  ),
  { minLength: 4, maxLength: 24, size: 'max' },
)

export const plans: fc.Arbitrary<Plan> = fc.record({
  first: version,
  steps: fc.array(steps, { minLength: 4, maxLength: 30, size: 'max' }),
})
