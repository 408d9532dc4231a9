import { expect, it } from 'vitest'
import { describeReplay } from '../../../src/cli/replay/replay-report.ts'
import { render } from '../../../src/cli/report.ts'

const NO_BLOCKS = { notices: '', continuation: '', coverage: '', target: '' }
const RUN = { ...NO_BLOCKS, plan: undefined, said: new Set<string>(), hints: [], hasMissing: false, discarded: [] }

it.each([
  ['says so in a dry run of handled events', { dryRun: true }, { repeated: 2 }, true],
  ['says nothing if no event was handled before', { dryRun: true }, {}, false],
  ['says nothing with --with-events, which withholds none', { dryRun: true, withEvents: true }, { repeated: 2 }, false],
  ['says nothing once it has sent the events', {}, { repeated: 2 }, false],
])('`replay` cannot know whether a follow-up event is new, and %s', (_, options, counts, isSaid) => {
  const summary = { replayed: 2, left: 0, whole: true, warnings: [], ...counts }
  const report = describeReplay(summary, { ...RUN, request: { by: 'ann', source: 'shop', ...options } })
  expect(render(report, { width: 999, systemFlags: '' }).includes('can become a dead letter')).toBe(isSaid)
})
