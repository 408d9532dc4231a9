import { asFlags } from '../../ops/command-line.ts'
import { usageError } from '../io.ts'
import type { Loss } from './compare-templates.ts'

/**
 * Throws a usage error unless `accepted` names exactly the losses. A name without a loss is refused too, because a flag
 * that stays in a pipeline would accept a later mistake.
 */
export function checkLosses(losses: readonly Loss[], accepted: readonly string[]): void {
  const refused = losses.filter(({ name }) => !accepted.includes(name))
  const needless = accepted.filter((name) => !losses.some((loss) => loss.name === name))
  if (refused.length + needless.length === 0) return

  const reasons = Array.from(
    Map.groupBy(refused, ({ describe }) => describe),
    ([describe, same]) => describe([...new Set(same.map(({ what }) => what))].join(', ')),
  )
  const mistakes = needless.map((name) => `The new template loses nothing of that name, so leave out ${flagFor(name)}.`)
  const flags = [...new Set(refused.map(({ name }) => flagFor(name)))]
  const advice = ` If you mean a loss, or have never deployed the previous template, run this once with its flag: ${flags.join(', ')}`
  throw usageError([...reasons, ...mistakes, `Nothing was written.${flags.length > 0 ? advice : ''}`].join('\n'))
}

const flagFor = (name: string): string => asFlags({ 'accept-loss': name }).trim()
