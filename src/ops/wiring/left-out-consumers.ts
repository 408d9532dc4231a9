import { valuesOf } from '../one-or-many.ts'
import { type Selection, selectsRowsOnly } from '../selection.ts'
import type { CheckedSystem } from '../system.ts'
import { ignoreUnlessRequired, type Unchecked } from '../unchecked.ts'
import { consumersNamed } from './consumer-of.ts'
import { handlersOf } from './handler-names.ts'
import { readDeployedConsumers } from './wiring.ts'

/**
 * The selections `relay` and `worker` mean dead outbox rows, but a consumer can have such a name too. This adds that
 * consumer to `unchecked`. It costs one query per ledger. If one fails, only the configured names are compared.
 */
export async function noteLeftOutConsumers(
  system: CheckedSystem,
  select: Selection,
  unchecked: Unchecked,
): Promise<void> {
  if (!selectsRowsOnly(select)) return

  const { consumers = [] } = (await readDeployedConsumers(system, new Set()).catch(ignoreUnlessRequired)) ?? {}
  for (const name of valuesOf(select.handler)) {
    const named = consumersNamed(consumers, name)
    if (named.length === 0 && !system.consumers.some((one) => one.name === name)) continue

    const [example = `${name}/<handler>`] = named.flatMap(handlersOf)
    unchecked.add(
      `the consumer ${name}: --handler ${name} selects only dead outbox rows. Name the handler in full, as in --handler ${example}. \`dead-letters\` without a selection shows all names`,
    )
  }
}
