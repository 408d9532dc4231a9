import { describe, expect, it } from 'vitest'
import { draftOf, typedFields } from '../../../src/console/page/overview/draft.ts'
import type { Step } from '../../../src/console/views/api.ts'
import { countKinds, firstAndUrgent, foldLines, foldRetries, foldSteps } from '../../../src/console/views/fold.ts'

const times = <Item>(length: number, make: (n: number) => Item) => Array.from({ length }, (_, n) => make(n))

describe("the console's timeline of an event", () => {
  const failed = (failure: string, stack = ['at ship (ship.ts:3:1)']) => ({
    stateName: 'retrying' as const,
    text: 'failed',
    failure,
    stack,
  })
  const sizes = (steps: readonly Omit<Step, 'at'>[]) =>
    foldSteps(steps.map((step, at) => ({ ...step, at }))).map(({ at, earlier }) => [at, earlier.length + 1])
  const turn = { stateName: 'waiting' as const, text: 'waiting for its turn' }
  const redrive = { text: 'redrive by ann', isAct: true } as const

  it.each([
    ['merges six identical errors', times(6, () => failed('full')), [[5, 6]]],
    ['merges errors that differ only in a request id', times(3, (n) => failed(`request a${n} failed`)), [[2, 3]]],
    [
      'does not merge errors with different HTTP status codes',
      [failed('answered 503'), failed('answered 404')],
      [
        [0, 1],
        [1, 1],
      ],
    ],
    [
      'does not merge errors with different stack traces',
      [failed('full'), failed('full', ['at ship (ship.ts:9:1)'])],
      [
        [0, 1],
        [1, 1],
      ],
    ],
    [
      'merges identical errors even if the event waited between them',
      [turn, failed('full'), turn, failed('full'), turn],
      [
        [3, 2],
        [4, 3],
      ],
    ],
    [
      'does not merge errors across a redrive',
      [failed('full'), redrive, failed('full'), failed('full')],
      [
        [0, 1],
        [1, 1],
        [3, 2],
      ],
    ],
    [
      'merges the "pages written" entries of a fan-out handler',
      times(1200, (n) => ({ stateName: 'waiting' as const, text: `${(n + 2).toLocaleString('en')} pages written` })),
      [[1199, 1200]],
    ],
  ])('%s', (_, steps, expected) => {
    expect(sizes(steps)).toEqual(expected)
  })
})

it('foldLines collapses a long run of identical lines into a count', () => {
  expect(foldLines(`a\na\n${'<b>\n'.repeat(1200)}a\n`)).toEqual(['a', 'a', '<b>  (1,200 times)', 'a'])
})

it('the console truncates a long list, but keeps a few later items that need attention', () => {
  const all = times(1000, (n) => n)
  expect(firstAndUrgent(all, 2, (n) => n === 999)).toEqual([0, 1, 999])
  expect(firstAndUrgent(all, 2, (n) => n >= 500)).toEqual([0, 1, 500, 501])
})

it('the event summary lists dead and retrying events before handled events', () => {
  const errors = ['no mailbox 1@example.org', 'no mailbox 2@example.org', 'full', 'down', 'slow', 'late']
  const kinds = countKinds([
    ...times(10_000, (n) => ({ id: `h${n}`, type: 'mail', stateName: 'handled' as const })),
    { id: 'w', type: 'mail', stateName: 'waiting' as const },
    { id: 'r', type: 'sms', stateName: 'retrying' as const },
    ...errors.map((failure, n) => ({ id: `d${n}`, type: 'mail', stateName: 'dead' as const, failure })),
  ])
  expect(kinds.map(({ count, type, stateName, examples }) => [count, type, stateName, examples.length])).toEqual([
    [6, 'mail', 'dead', 6],
    [1, 'sms', 'retrying', 1],
    [1, 'mail', 'waiting', 1],
    [10_000, 'mail', 'handled', 50],
  ])
  expect(kinds[0]).toMatchObject({
    failures: [{ count: 2, example: 'd0', differs: true }, { text: 'full', differs: false }, { text: 'down' }],
    otherFailures: 2,
  })
})

it('the console lists a single retrying event before hundreds of rate-limited events', () => {
  const retry = { handler: 'mail/send', since: 0, attempts: 0, reason: 'waits' }
  const turn = { name: 'provider', runs: 1, perSeconds: 1, at: 0 }
  const folded = foldRetries([
    ...times(300, (n) => ({ ...retry, id: `w${n}`, state: 'waiting' as const, nextAt: 300 - n, turn })),
    { ...retry, id: 'r', state: 'retrying', nextAt: 900, reason: 'down' },
  ])
  expect(folded.map(({ first, all }) => `${all.length} from ${first.id}`)).toEqual(['1 from r', '300 from w299'])
})

describe("the console's form for sending an event", () => {
  it('is prefilled from an earlier event if there is one', () => {
    expect(draftOf('a', { source: 'crm', data: null })).toEqual({ type: 'a', source: 'crm', group: '', data: 'null' })
    expect(draftOf('a', {}, 'crm')).toMatchObject({ source: 'crm', data: '{}' })
    expect(draftOf('a', {})).toMatchObject({ source: 'app' })
  })

  it('distinguishes fields that the user typed from prefilled fields', () => {
    const filled = draftOf('a', { source: 'crm', group: 'ann' })
    expect(typedFields({ ...filled, group: '', data: '{"total":' }, [filled])).toEqual(['data'])
  })
})
