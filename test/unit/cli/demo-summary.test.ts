import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { summarize } from '../../../src/cli/demo/summary.ts'
import { render } from '../../../src/cli/report.ts'

/** A failed run in which all figures differ, so that a figure in the wrong place is noticed. */
const FIGURES = {
  ...{ orders: 1000, handled: 998, paid: 890, unpaid: 110, canceled: 109, events: 3000, delivered: 2996 },
  ...{ dropped: 150, outageSeconds: 100, lost: 4, doubled: 5, outOfOrder: 6, duplicatesSuppressed: 3 },
  ...{ deadLettered: 1, redriven: 0, verified: 3090, unaccounted: 7 },
  ...{ latencyP50Ms: 6600, latencyP99Ms: 12_340, seconds: 41.5 },
}
const summary = render(summarize(FIGURES), { width: 80, systemFlags: '' })

it('the demo prints its summary in four sections: Written, Faults injected, Result and Timing', () => {
  expect(summary).toBe(`
Written
  1,000 orders (890 paid, 110 unpaid) with 3,000 events

Faults injected
  150 DynamoDB Streams records dropped, others duplicated and reordered
  SQS down for 100 simulated seconds
  consumer killed with SIGKILL, sometimes right after sending a mail
  one mail rejected until its retries ran out

Result
  2,996 events handled: 4 lost, 5 applied twice, 6 out of order
  3 duplicate mails prevented by idempotency keys
  1 dead letter, 0 redriven and handled
  998 orders processed, 109 canceled by their 15-minute payment timer
  3,090 events and timers confirmed by \`verify\`, 7 unaccounted

Timing, in real time
  41.5 s for the whole run
  latency from write to effect: median 6.6 s, p99 12.3 s
  The latency includes the SQS outage, the crashes and the resulting backlog.
  It depends on the speed of this machine, and says nothing about AWS.

`)
})

it('the demo summary matches the excerpt in the README, apart from the numbers', () => {
  const readme = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8')
  const [excerpt = 'README has no excerpt'] = /^Faults injected[^`]+/m.exec(readme) ?? []
  const withoutNumbers = (text: string) => text.replace(/\d[\d,]*/g, 'N').replace(/\s+/g, ' ')
  expect(withoutNumbers(summary)).toContain(withoutNumbers(excerpt))
})
