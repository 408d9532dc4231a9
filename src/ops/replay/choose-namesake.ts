import { OutboxError } from '../../base/errors.ts'
import { shellQuote } from '../../base/words.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
import { runsHandler } from '../wiring/namesakes.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'

/**
 * Chooses among `named` and its namesakes the consumer that has `handlers` now. The result has the versions of all of
 * them, because a handler's history, such as a rename, does not end when it moves.
 *
 * A replay sends to one queue, so this throws `INVALID_SETTING` if the handlers are spread over several. If one handler
 * name has different types in two consumers, `named` gets the replay, unless `types` has only those of the other one and
 * the consumer was not given explicitly (`isChosen`).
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

  const chosen =
    all.find((one) => wanted.every(({ name, type }) => runsHandler(one, name, type))) ??
    [named].find((one) => wanted.every(({ name }) => runsHandler(one, name)))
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

/** Whether only a namesake of `consumer` runs this handler for this type. */
export function runsElsewhere(consumer: WiredConsumer, handler: string, type: string): boolean {
  return (
    !runsHandler(consumer, handler, type) && (consumer.namesakes ?? []).some((one) => runsHandler(one, handler, type))
  )
}

/** Names the selected types that a replay into `consumer` leaves out, because a namesake has their handler. */
export function leftToNamesakes(
  consumer: WiredConsumer,
  handlers: readonly string[],
  types: readonly string[],
): readonly string[] {
  return (consumer.namesakes ?? []).flatMap((other) =>
    [...new Set(handlers)].flatMap((handler) => {
      const selected = types.length > 0 ? types : (typesOfHandler(other, handler) ?? [])
      const left = selected.filter((type) => runsHandler(other, handler, type) && !runsHandler(consumer, handler, type))
      if (left.length === 0) return []

      const names = left.map(shellQuote).join(', ')
      const flags = [`--into ${shellQuote(other.name)}`, ...left.map((type) => `--type ${shellQuote(type)}`)].join(' ')
      return `Left out: ${names}, which ${handler} takes in the consumer ${other.name}. To replay these too, run another replay with ${flags}.`
    }),
  )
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
