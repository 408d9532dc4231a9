import { handlerNames } from '../../deployment/declaration.ts'
import { handlersOf, hasHandler, lastWith, typesIn, typesOfHandler } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { ranUntil } from './ledger-retention.ts'

/** A handler that `name` may have replaced. `until`: when it may have run for the last time, in ms since 1970. */
export type FormerName = { readonly name: string; readonly former: string; readonly until: number }

/**
 * Finds the handlers that were removed when this one came, and took one of its types. No record says whether that was a
 * rename, so a replay only warns of them.
 */
export function formerNames(consumer: WiredConsumer, name: string): readonly FormerName[] {
  const { manifests = [] } = consumer
  const present = handlersOf(consumer)
  if (!present.includes(name)) return []
  const types = typesOfHandler(consumer, name)
  const beside = new Set([...present, ...manifests.filter((one) => hasHandler(one, name)).flatMap(handlerNames)])
  return [...new Set(manifests.flatMap(handlerNames))].flatMap((former) => {
    const last = lastWith(consumer, former)
    if (last === undefined || beside.has(former)) return []
    const sharesType = typesIn(last, former)?.some((type) => types?.includes(type) ?? true) ?? true
    return sharesType ? [{ name, former, until: ranUntil(last) }] : []
  })
}

export function renameWarning({ name, former }: FormerName): string {
  return `${name} may be the new name of ${former}. Events that ${former} has handled count as missing, and run again. To send only lost events, use \`verify\` with --after-seconds 0 --repair, or set --from to the time of that deployment.`
}
