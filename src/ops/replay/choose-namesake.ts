import { OutboxError } from '../../base/errors.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
import { runsHandler } from '../wiring/namesakes.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'

/**
 * Chooses among `named` and its namesakes the consumer that has `handlers` now. The result has the versions of all of
 * them, because a handler's history, such as a rename, does not end when it moves.
 *
 * A replay sends to one queue, so this throws `INVALID_SETTING` if the handlers are spread over several. If one handler
 * name has different types in two consumers, `types` or an explicit consumer (`isChosen`) must decide.
 */
export function chooseNamesake(
  named: WiredConsumer,
  handlers: readonly string[],
  types: readonly string[],
  isChosen: boolean,
): WiredConsumer {
  const all = [named, ...(named.namesakes ?? [])]
  if (all.length === 1) return named
  const typesOf = (name: string): readonly (string | undefined)[] => {
    const taken = types.length > 0 ? types : all.flatMap((one) => typesOfHandler(one, name) ?? [])
    return isChosen && runsHandler(named, name) ? [undefined] : [undefined, ...taken]
  }
  const wanted = handlers
    .flatMap((name) => typesOf(name).map((type) => ({ name, type })))
    .filter(({ name, type }) => all.some((one) => runsHandler(one, name, type)))
  const chosen = all.find((one) => wanted.every(({ name, type }) => runsHandler(one, name, type)))
  if (chosen === undefined) throw spreadError(all, handlers)
  const manifests = chosen.manifests && [...new Set(all.flatMap((one) => one.manifests ?? []))]
  manifests?.sort((one, other) => other.lastSeen - one.lastSeen)
  return {
    ...chosen,
    manifests,
    lastRun: chosen.lastRun ?? manifests?.[0],
    nextVersion: chosen.nextVersion ?? manifests?.[0],
    namesakes: all.filter((one) => one !== chosen),
  }
}

function spreadError(consumers: readonly WiredConsumer[], handlers: readonly string[]): OutboxError {
  const places = consumers.flatMap((one) => {
    const own = handlers.filter((name) => runsHandler(one, name))
    return own.length === 0 ? [] : `${own.join(', ')} in ${one.name}`
  })
  return new OutboxError(
    'INVALID_SETTING',
    `A replay sends to one queue, but the handlers are in several consumers: ${places.join('; ')}. Run one replay for each consumer, with its handlers and --into. Nothing was sent.`,
  )
}
