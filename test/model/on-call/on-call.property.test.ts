import { expect, it } from 'vitest'
import { SAMPLE_STEP, sampleOf } from '../runs.ts'
import { holds } from '../simulator/holds.ts'
import { type Command, plans, type Step } from './plan.ts'
import { play } from './play.ts'

it('an operator command never drops an event that the operator did not select', { timeout: 600_000 }, () =>
  holds(plans, 160, play),
)

const wait: Step = { do: 'wait', seconds: 60 }
/**
 * Steps that write events g1 to g3. For the handler `strict`, g1 is a dead letter with g2 and g3 parked behind it. For
 * the handler `loose`, only g2 is a dead letter.
 */
const HELD: readonly Step[] = [
  { do: 'write', group: 'g', strict: ['permanent'] },
  { do: 'write', group: 'g', loose: ['permanent'] },
  { do: 'write', group: 'g' },
  wait,
]
const HANDLED: readonly Step[] = [{ do: 'write', group: 'g' }, { do: 'write', group: 'g' }, wait]

it('a dead letter runs once its handler is back, even if the consumer has had no message since', async () => {
  const { violations } = await play({
    seed: 0,
    batch: 1,
    steps: [{ do: 'write', group: 'g', loose: ['permanent'] }, wait, { do: 'remove or restore' }, ...HANDLED],
  })
  expect(violations).toEqual([])
})

it('a held group runs once and in order after a deployment that renames its handler and removes another', async () => {
  const { violations } = await play({
    seed: 0,
    batch: 1,
    steps: [...HELD, { do: 'remove or restore' }, { do: 'rename' }, { do: 'redrive', target: { all: true } }],
  })
  expect(violations).toEqual([])
})

it.for<[string, readonly Step[], Command]>([
  ['`redrive --all`', HELD, { do: 'redrive', target: { all: true } }],
  ['`redrive --as`', [...HELD, { do: 'rename' }], { do: 'redrive --as' }],
  ['`discard --all`', HELD, { do: 'discard', target: { all: true } }],
  ['`discard --all --parked`', HELD, { do: 'discard', target: { all: true }, parked: true }],
  ['`discard` of a dead letter that blocks its group', HELD, { do: 'discard', target: { event: 0 } }],
  [
    '`discard` of an event that is dead-lettered for one handler and blocked for another',
    HELD,
    { do: 'discard', target: { event: 1 } },
  ],
  ['`forget` of a dead letter that blocks its group', HELD, { do: 'forget', event: 0 }],
  ['`replay`', HANDLED, { do: 'replay', lane: 'strict', group: 'g' }],
  ['`pause`', HELD, { do: 'pause', lane: 'strict' }],
  ['`resume`', [...HELD, { do: 'pause', lane: 'strict' }], { do: 'resume', lane: 'strict' }],
])('it is safe to rerun an interrupted %s', { timeout: 600_000 }, async ([, before, command]) => {
  for (const [how, againAfterSeconds] of sampleOf([
    ['after', 0],
    ['lost', 400],
  ] as const)) {
    let at = 0
    for (; ; at += SAMPLE_STEP) {
      const { violations, transcript, cuts } = await play({
        seed: 1,
        batch: 10,
        steps: [...before, { ...command, cut: { at, how, againAfterSeconds } }],
      })
      if (violations.length > 0) expect.fail(`${how} request ${at}: ${violations.join('\n')}\n\n${transcript.text()}`)
      if (cuts === 0) break
    }
    expect(at).toBeGreaterThan(0)
  }
})

it.for([15, 20, 25])(
  'a repeated `forget` resumes the group of an event whose outbox row has expired, after a crash at request %i',
  async (at) => {
    const { violations, cuts } = await play({
      seed: 0,
      batch: 1,
      steps: [
        { do: 'write', group: 'g', strict: ['permanent'], loose: [] },
        { do: 'wait', seconds: 60 },
        { do: 'write', group: 'g', strict: [], loose: [] },
        { do: 'age', days: 20 },
        { do: 'forget', event: 0, cut: { at, how: 'before', againAfterSeconds: 0 } },
      ],
    })
    expect({ violations, cuts }).toEqual({ violations: [], cuts: 1 })
  },
)
