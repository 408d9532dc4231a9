import { expect, it } from 'vitest'
import { createTerminal } from '../../../../src/console/dev/terminal.ts'
import { describeState } from '../../../../src/console/views/describe-state.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'

const done = { name: 'mail/send', token: '', stateName: 'handled', text: 'handled' } as const
const turn = { ...done, stateName: 'waiting', text: 'waiting for its turn' } as const
const thrown = { name: 'Error', message: 'full', frames: ['send (mail.ts:3:1)'], causes: [] }
const failed = { ...done, stateName: 'retrying', text: 'retrying', failure: 'full', thrown } as const

function open(folds: boolean) {
  const clock = createManualClock()
  const printed: string[] = []
  const terminal = createTerminal(clock, (text) => printed.push(text), folds)
  return { clock, terminal, lines: () => printed.join('').trimEnd().split('\n') }
}

it('on a TTY, `dev` collapses identical handler results into a count after the first five', () => {
  const { terminal, lines } = open(true)
  for (let n = 0; n < 10_000; n++) terminal.result(`id${n}`, 1, n === 7000 ? failed : done)
  expect(lines().slice(4)).toEqual([
    'id4 mail/send (1 ms): handled',
    'id7000 mail/send (1 ms): retrying: full',
    '  at send (mail.ts:3:1)',
  ])
  terminal.stop()
  expect(lines().at(-1)).toBe('9,994 more times: mail/send: handled')
})

it('without a TTY, `dev` prints a line for every handler success and failure', () => {
  const { terminal, lines } = open(false)
  for (let n = 0; n < 20; n++) for (const result of [turn, failed, done]) terminal.result('id', 1, result)
  terminal.stop()
  const counts = [/: handled$/, /: full$/, /^ {2}at /, /ms\): waiting/, /^15 more times: mail\/send: waiting/]
  expect(counts.map((pattern) => lines().filter((line) => pattern.test(line)).length)).toEqual([20, 20, 1, 5, 1])
})

it('`dev` does not collapse repeated empty lines, or repeated chunks of one long line', () => {
  const { terminal, lines } = open(true)
  const texts = [...Array(7).fill('x'.repeat(500_000)), ...Array(7).fill('\n'), 'end\n']
  for (const text of texts) terminal.print(text)
  expect(lines().map(({ length }) => length)).toEqual([3_500_000, 0, 0, 0, 0, 0, 0, 3])
})

it('`dev` prints "retrying, its run timed out" after a timeout', () => {
  const { terminal, lines } = open(false)
  const row = { name: 'mail/send', status: 'running', token: 't', runs: 1, attempts: 1 }
  terminal.result('id', 1, describeState(row as never, { timedOut: true } as never))
  terminal.result('id', 1, describeState({ ...row, pages: 2 } as never, { timedOut: true } as never))
  expect(lines()).toEqual([
    'id mail/send (1 ms): retrying, its run timed out',
    'id mail/send (1 ms): retrying, its run timed out, 2 pages written',
  ])
})

it('`dev` stops collapsing repeated lines once the output slows down', async () => {
  const { clock, terminal, lines } = open(true)
  for (const times of [8, 2, 2]) {
    for (let n = 0; n < times; n++) terminal.print('hi\n')
    await clock.advance(5000)
  }
  expect(lines().slice(5)).toEqual(['3 more times: hi', '2 more times: hi', 'hi', 'hi'])
  expect(clock.sleepers()).toBe(0)
})

it.each([
  ['on a TTY', true],
  ['without a TTY', false],
])('%s, `dev` escapes control characters in error messages', (_, folds) => {
  const { terminal, lines } = open(folds)
  terminal.print('\u001b[32mto \u2067ann\n')
  for (let n = 0; n < 10; n++) terminal.result('id', 1, { ...failed, failure: 'no \u202efile\u001b[2J' })
  terminal.stop()
  const [logged, ...results] = lines()
  expect(logged).toBe('\u001b[32mto \\u2067ann')
  expect(results[0]).toContain('no \\u202efile?[2J')
  expect(results.join()).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u)
})
