import { parseArgs } from 'node:util'
import { expect } from 'vitest'
import { describeVerified } from '../../../src/cli/render-verified.ts'
import { render } from '../../../src/cli/report.ts'
import { type OutboxSystem, replay, type VerifyResult, verify } from '../../../src/ops/index.ts'

const [TEXT, FLAG] = [{ type: 'string' }, { type: 'boolean' }] as const
const FLAGS = {
  ...{ 'after-seconds': TEXT, reason: TEXT, source: TEXT, group: TEXT, from: TEXT },
  ...{ repair: FLAG, accept: FLAG, again: FLAG, yes: FLAG, 'out-of-order': FLAG },
  handler: { type: 'string', multiple: true },
} as const

/**
 * An operator who types a command, and then each one that it prints, once. She adds `--yes` and `--out-of-order` to a repair when it
 * says so. Returns the groups that the repairs which she has run have warned of.
 */
export async function followAdvice(system: OutboxSystem, first: string): Promise<readonly string[]> {
  const warned: string[] = []
  // A set also visits what is added while it is read.
  const lines = new Set([first])
  for (const line of lines) {
    const { text, result } = await type(system, line)
    for (const [, printed = ''] of text.matchAll(/^ +dynamodb-outbox (.*)$/gm)) lines.add(printed)
    if (line.includes('--repair') && text.includes('Add --yes to do it.')) lines.add(`${line} --yes`)
    const { unrepaired, notResent } = result?.planned ?? result ?? {}
    if ((unrepaired?.overtaken ?? notResent?.overtaken) !== undefined) {
      expect(text).toContain('add --out-of-order')
      lines.add(`${line} --out-of-order`)
    }
    if (result?.repaired === undefined) continue
    const groups = (result.overtaken ?? []).map(({ group }) => group)
    for (const group of groups) expect(text).toContain(`In group ${group} of shop`)
    warned.push(...groups)
    const unsent = Object.values(result.unrepaired ?? {}).reduce((sum, some) => sum + some, 0)
    expect(result.repaired + unsent, 'each loss is sent, or has a reason').toBe(result.unaccounted)
  }
  return warned
}

/** The world has no endpoint for the command itself. So this calls the library, and prints as the command does. */
async function type(system: OutboxSystem, line: string): Promise<{ text: string; result?: VerifyResult }> {
  const args = Array.from(line.matchAll(/'([^']*)'|\S+/g), ([word, quoted]) => quoted ?? word)
  const { values, positionals } = parseArgs({ args, options: FLAGS, allowPositionals: true })
  const { source = '', group = '', handler: handlers = [], from = '1970', again = false, yes = false } = values
  const who = { by: 'ann', reason: values.reason ?? 'advice' }
  if (positionals[0] === 'replay') {
    await replay(system, {
      force: true,
      source,
      group,
      handlers,
      from: Date.parse(from),
      again,
      dryRun: !yes,
      ...who,
    }).catch((error) => expect(String(error)).toContain('so a replay would run old events after newer ones'))
    return { text: '' }
  }
  const afterSeconds = Number(values['after-seconds'] ?? 21_600)
  const repair = { repair: who, dryRun: !yes, perSecond: 1000, outOfOrder: values['out-of-order'] ?? false }
  const act = values.repair ? repair : values.accept && yes && { accept: who }
  const result = await verify(system, { onEstimate: () => true, afterSeconds, ...act })
  const action = values.repair ? 'repair' : values.accept ? 'accept' : undefined
  const asked = { action, afterSeconds, flags: { 'after-seconds': values['after-seconds'] } } as const
  return { text: render(describeVerified(result, asked), { width: 1000, systemFlags: '' }), result }
}
