import { pluralize } from '../base/words.ts'
import { commandLine } from '../ops/command-line.ts'
import { countsText } from '../ops/format.ts'
import type { EffectTotals } from '../ops/show/totals.ts'
import { type Block, commandBlock, indented } from './report.ts'

export function describeTotals(totals: EffectTotals, id: string): Block {
  const { effects, unfinished, dead, handlers, outbox, types, writing = [], more } = totals
  const { relayed: _, ...unusual } = outbox
  const amount = pluralize(effects, 'effect')
  const total = `${amount} ${writing.length > 0 ? 'so far' : 'in all'}`
  const counted = more ? `The first ${amount}` : total
  const verdict =
    unfinished > 0
      ? `${unfinished.toLocaleString('en')} of them ${unfinished === 1 ? 'is' : 'are'} not finished.`
      : !more && writing.length === 0 && 'No known handler still has to run one of them.'

  return [
    `${counted}: ${countsText(types)}.`,
    indented([
      Object.entries(handlers).map(([name, states]) => `${name}: ${countsText(states)}`),
      Object.keys(unusual).length > 0 && `in the outbox table: ${countsText(unusual)}`,
    ]),
    verdict,
    more && `! Counting stopped after ${amount}. There are more, and their states are not known.`,
    writing.length > 0 && `More can follow from ${writing.join(', ')}.`,
    dead > 0 && [
      `! ${pluralize(dead, 'effect is', 'effects are')} dead. To list them:`,
      commandBlock(commandLine('dead-letters', [], { cause: id, each: true })),
    ],
  ]
}
