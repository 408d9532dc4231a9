import * as fc from 'fast-check'

/** `strict` holds its group behind a dead letter, and can be renamed to `renamed`. `loose` goes on, and can be removed. */
export const LANES = ['strict', 'loose'] as const
export type Lane = (typeof LANES)[number]
export type Group = 'g' | 'h'

/** What a handler does in its first runs of one event. After that, it commits. */
export type Script = readonly ('permanent' | 'throw' | 'later')[]

/** `event` counts the events that were written so far, and starts again behind the last. */
export type Target =
  | { readonly all: true }
  | { readonly lane: Lane }
  | { readonly group: Group }
  | { readonly event: number; readonly lane?: Lane }

export type Command =
  | { readonly do: 'redrive'; readonly target: Target }
  | { readonly do: 'redrive --as' }
  | { readonly do: 'discard'; readonly target: Target; readonly retrying?: boolean; readonly parked?: boolean }
  | { readonly do: 'forget'; readonly event: number }
  | { readonly do: 'replay'; readonly lane: Lane; readonly group: Group; readonly missing?: boolean }
  | { readonly do: 'pause' | 'resume'; readonly lane: Lane }

/** The command ends at this request, counted from 0: it is killed before or after it, or the answer is lost. */
export type Cut = { readonly at: number; readonly how: 'before' | 'after' | 'lost'; readonly againAfterSeconds: number }

export type Step =
  | (Command & { readonly cut?: Cut | undefined })
  | { readonly do: 'write'; readonly group: Group; readonly strict?: Script; readonly loose?: Script }
  | { readonly do: 'wait'; readonly seconds: number }
  /** The consumer takes no message until the next `wait`. */
  | { readonly do: 'backlog' }
  | { readonly do: 'rename' | 'remove or restore' | 'purge dead letters' }
  /** DynamoDB and SQS delete what has expired. */
  | { readonly do: 'age'; readonly days: number }

export type Plan = { readonly seed: number; readonly batch: number; readonly steps: readonly Step[] }

const is = fc.constant
const lane = fc.constantFrom<Lane>('strict', 'strict', 'loose')
const group = fc.constantFrom<Group>('g', 'g', 'g', 'h')
const event = fc.nat(5)
const script = fc.array(fc.constantFrom<Script[number]>('permanent', 'permanent', 'permanent', 'throw', 'later'), {
  maxLength: 2,
})
const target = fc.oneof(
  is({ all: true } as const),
  fc.record({ lane }),
  fc.record({ group }),
  fc.record({ event }),
  fc.record({ event, lane }),
)
const rarely = fc.constantFrom(false, false, false, true)
const cut = fc.option(
  fc.record({
    at: fc.nat(25),
    how: fc.constantFrom<Cut['how']>('before', 'after', 'lost'),
    againAfterSeconds: fc.constantFrom(0, 400),
  }),
  { nil: undefined, freq: 2 },
)
const write = fc.record({ do: is('write'), group, strict: script, loose: script })

const STEPS: readonly (readonly [number, fc.Arbitrary<Step>])[] = [
  [3, write],
  [3, fc.record({ do: is('wait'), seconds: fc.constantFrom(2, 60, 900) })],
  [3, is({ do: 'backlog' })],
  [4, fc.record({ do: is('redrive'), target, cut })],
  [4, fc.record({ do: is('discard'), target, retrying: rarely, parked: rarely, cut })],
  [2, fc.record({ do: is('redrive --as'), cut })],
  [1, fc.record({ do: is('forget'), event, cut })],
  [3, fc.record({ do: is('replay'), lane, group, missing: rarely, cut })],
  [2, fc.record({ do: fc.constantFrom('pause' as const, 'resume' as const), lane, cut })],
  [
    2,
    fc.record({ do: fc.constantFrom('rename' as const, 'remove or restore' as const, 'purge dead letters' as const) }),
  ],
  [1, fc.record({ do: is('age'), days: fc.constantFrom(3, 20, 60) })],
]
const step = fc.oneof(...STEPS.map(([weight, arbitrary]) => ({ weight, arbitrary })))

/** Some events fail, and then anything happens. */
export const plans: fc.Arbitrary<Plan> = fc.record({
  seed: fc.nat(),
  batch: fc.constantFrom(1, 10),
  steps: fc
    .tuple(fc.array(write, { minLength: 1, maxLength: 4, size: 'max' }), fc.array(step, { maxLength: 12, size: 'max' }))
    .map(([first, rest]): Step[] => [...first, { do: 'wait', seconds: 60 }, ...rest]),
})
