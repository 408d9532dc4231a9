import { expect, it } from 'vitest'
import { commandBlock, finalReport, render } from '../../../src/cli/report.ts'

it('prints the verdict, the list, dangers before other warnings and each once, and last the next command', () => {
  const report = finalReport({
    next: commandBlock('status'),
    warnings: ['Late.', false, 'Charged twice.', 'Late.'],
    dangers: ['Charged twice.'],
    list: ['o-1', 'o-1'],
    verdict: 'Sent 2 events.',
  })
  expect(render(report, { width: 80, systemFlags: '' }).trimEnd().split('\n')).toEqual([
    'Sent 2 events.',
    'o-1',
    'o-1',
    'Charged twice.',
    'Late.',
    expect.stringMatching(/dynamodb-outbox status$/),
  ])
})
