import { expect, it } from 'vitest'
import { createTerminal } from '../../../../src/console/dev/terminal.ts'
import { describeState } from '../../../../src/console/views/describe-state.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'

const done = { name: 'mail/send', token: '', state: 'done', stateName: 'handled', text: 'handled' } as const
const turn = { ...done, state: 'waits', stateName: 'waiting', text: 'waiting for its turn' } as const
const thrown = { name: 'Error', message: 'full', frames: ['send (mail.ts:3:1)'], causes: [] }
const failed = { ...done, state: 'failed', stateName: 'retrying', text: 'retrying', failure: 'full', thrown } as const

function open(folds: boolean) {
  const clock = createManualClock()
  const printed: string[] = []
  const terminal = createTerminal(clock, (text) => printed.push(text), folds)
  return { clock, terminal, lines: () => printed.join('').trimEnd().split('\n') }
}

it('a terminal gets five equal results and their number, and a failure among them at once', () => {
  const { terminal, lines } = open(true)
  for (let n = 0; n < 10_000; n++) terminal.result(`id${n}`, 1, n === 7000 ? failed : done)
  expect(lines().slice(4)).toEqual([
    'id4 mail/send (1 ms): done',
    'id7000 mail/send (1 ms): retrying: full',
    '  at send (mail.ts:3:1)',
  ])
  terminal.stop()
  expect(lines().at(-1)).toBe('9,994 more times: mail/send: done')
})

it('a script gets a line for each result, but a stack only once, and the waits as a number', () => {
  const { terminal, lines } = open(false)
  for (let n = 0; n < 20; n++) for (const result of [turn, failed, done]) terminal.result('id', 1, result)
  terminal.stop()
  const counts = [/: done$/, /: full$/, /^ {2}at /, /ms\): waiting/, /^15 more times: mail\/send: waiting/]
  expect(counts.map((pattern) => lines().filter((line) => pattern.test(line)).length)).toEqual([20, 20, 1, 5, 1])
})

it('a part of a very long line, and empty lines, are printed as they are', () => {
  const { terminal, lines } = open(true)
  const texts = [...Array(7).fill('x'.repeat(500_000)), ...Array(7).fill('\n'), 'end\n']
  for (const text of texts) terminal.print(text)
  expect(lines().map(({ length }) => length)).toEqual([3_500_000, 0, 0, 0, 0, 0, 0, 3])
})

it('a run that has timed out has the line of earlier releases, for which scripts wait', () => {
  const { terminal, lines } = open(false)
  const row = { name: 'mail/send', status: 'running', token: 't', runs: 1, attempts: 1 }
  terminal.result('id', 1, describeState(row as never, { timedOut: true } as never))
  expect(lines()).toEqual(['id mail/send (1 ms): retrying, the last run timed out'])
})

it('lines are counted only while they flood the terminal', async () => {
  const { clock, terminal, lines } = open(true)
  for (const times of [8, 2, 2]) {
    for (let n = 0; n < times; n++) terminal.print('hi\n')
    await clock.advance(5000)
  }
  expect(lines().slice(5)).toEqual(['3 more times: hi', '2 more times: hi', 'hi', 'hi'])
  expect(clock.sleepers()).toBe(0)
})

it.each([true, false])(
  "escapes overrides and control characters in failures, and keeps a logger's colors (folds: %s)",
  (folds) => {
    const { terminal, lines } = open(folds)
    terminal.print('\u001b[32mto \u2067ann\n')
    for (let n = 0; n < 10; n++) terminal.result('id', 1, { ...failed, failure: 'no \u202efile\u001b[2J' })
    terminal.stop()
    const [logged, ...results] = lines()
    expect(logged).toBe('\u001b[32mto \\u2067ann')
    expect(results[0]).toContain('no \\u202efile?[2J')
    expect(results.join()).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u)
  },
)
