import { commandLine } from '../ops/command-line.ts'
import type { EffectTotals } from '../ops/show/totals.ts'
import { count, countsText } from '../ops/words.ts'
import { type Block, indented, toPaste } from './report.ts'

export function describeTotals(totals: EffectTotals, id: string): Block {
  const { effects, unfinished, dead, handlers, outbox, types, writing = [], more } = totals
  const { relayed: _, ...unusual } = outbox
  const amount = count(effects, 'effect')
  const verdict =
    unfinished > 0
      ? `${unfinished.toLocaleString('en')} of them ${unfinished === 1 ? 'is' : 'are'} not finished.`
      : !more && writing.length === 0 && 'No known handler still has to run one of them.'
  return [
    `${more ? `The first ${amount}` : `${amount} ${writing.length > 0 ? 'so far' : 'in all'}`}: ${countsText(types)}.`,
    indented([
      Object.entries(handlers).map(([name, states]) => `${name}: ${countsText(states)}`),
      Object.keys(unusual).length > 0 && `in the outbox table: ${countsText(unusual)}`,
    ]),
    verdict,
    more && `! Counting stopped after ${amount}. There are more, and their states are not known.`,
    writing.length > 0 && `More can follow from ${writing.join(', ')}.`,
    dead > 0 && [
      `! ${count(dead, 'effect is', 'effects are')} dead. To list them:`,
      toPaste(commandLine('dead-letters', [], { cause: id, each: true })),
    ],
  ]
}
