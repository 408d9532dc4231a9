import { pluralize } from '../../base/words.ts'
import { type Block, indented, verbatim } from '../report.ts'
import type { DemoFigures } from './run-demo.ts'

/** The demo's result in four sections: what was written, which faults were injected, what came out, and the timing. */
export function summarize(figures: DemoFigures): Block {
  const n = (name: keyof DemoFigures): string => figures[name].toLocaleString('en-US')
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`

  return [
    section('Written', [`${n('orders')} orders (${n('paid')} paid, ${n('unpaid')} unpaid) with ${n('events')} events`]),
    section('Faults injected', [
      `${pluralize(figures.dropped, 'DynamoDB Streams record')} dropped, others duplicated and reordered`,
      `SQS down for ${n('outageSeconds')} simulated seconds`,
      'consumer killed with SIGKILL, sometimes right after sending a mail',
      'one mail rejected until its retries ran out',
    ]),
    section('Result', [
      `${n('delivered')} events handled: ${n('lost')} lost, ${n('doubled')} applied twice, ${n('outOfOrder')} out of order`,
      `${pluralize(figures.duplicatesSuppressed, 'duplicate mail')} prevented by idempotency keys`,
      `${pluralize(figures.deadLettered, 'dead letter')}, ${n('redriven')} redriven and handled`,
      `${n('handled')} orders processed, ${n('canceled')} canceled by their 15-minute payment timer`,
      `${n('verified')} events and timers confirmed by \`verify\`, ${n('unaccounted')} unaccounted`,
    ]),
    section('Timing, in real time', [
      `${n('seconds')} s for the whole run`,
      `latency from write to effect: median ${seconds(figures.latencyP50Ms)}, p99 ${seconds(figures.latencyP99Ms)}`,
      'The latency includes the SQS outage, the crashes and the resulting backlog.',
      'It depends on the speed of this machine, and says nothing about AWS.',
    ]),
    verbatim(''),
  ]
}

function section(title: string, lines: readonly string[]): Block {
  return [verbatim(`\n${title}`), indented(lines)]
}
