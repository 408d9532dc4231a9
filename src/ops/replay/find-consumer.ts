import { OutboxError } from '../../base/errors.ts'
import { invalidSetting } from '../../base/options.ts'
import { valuesOf } from '../one-or-many.ts'
import { type CheckedSystem, type ConsumerResources, consumerPart } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { matchConsumer } from '../wiring/consumer-of.ts'
import { handlersOf, knownHandlersText } from '../wiring/handler-names.ts'
import { runsHandler } from '../wiring/namesakes.ts'
import { readDeployedConsumers, type WiredConsumer } from '../wiring/wiring.ts'
import { chooseNamesake } from './choose-namesake.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

/*
 * Into which consumer's queue does a replay send? The wanted name is the option `consumer` (`--into`), or else the part
 * before the `/` of the first handler. A consumer has two names, which can differ: its *listed* name in
 * `system.consumers`, and the name in its code, which it passes to `createConsumer`.
 *
 *   1. Match the listed names. If none fits, match the names in the code.
 *   2. Reject the name if nothing matches.
 *   3. Reject it if the matches have different queues, unless they are namesakes.
 *   4. Reject it if several matches have the handler, as during a move, unless it is the listed name of exactly one.
 *   5. Among the match and its namesakes, choose the one that has the handlers now.
 */

/** Finds the consumer to replay into. Throws `INVALID_SETTING` unless exactly one consumer matches. */
export async function findConsumer(
  system: CheckedSystem,
  { consumer: into, handlers = [], type }: ReplayOptions,
  unchecked: Unchecked,
): Promise<WiredConsumer> {
  const [handler = ''] = handlers
  const name = into ?? consumerPart(handler)
  const types = valuesOf(type)

  const listed = listedAs(system.consumers, name, into)
  const candidates = await readCandidates(system, listed[0], unchecked)
  const matches = matchesAmong(candidates, listed[0], name)

  const [match] = matches
  if (match === undefined) throw notFoundError(candidates, into === undefined ? handler : undefined)

  const isListedOnce = listed.length === 1
  const hasUnrelatedMatch = [...matches, ...listed].some((other) => !isSameOrNamesake(match, other))
  const withHandler = matches.filter((consumer) => runsHandlerForAny(consumer, handler, types))
  if (hasUnrelatedMatch || (withHandler.length > 1 && !isListedOnce)) throw ambiguousError(name, listed, matches)

  const isExplicitChoice = into !== undefined && isListedOnce
  return chooseNamesake(match, handlers, types, isExplicitChoice)
}

/** Returns the consumers with this listed name. */
function listedAs(consumers: readonly ConsumerResources[], name: string, into?: string): readonly ConsumerResources[] {
  const byName = consumers.filter((consumer) => consumer.name === name)
  if (byName.length > 0) return byName

  // The `dev` command names each queue after the consumer's file, so accept that file name too.
  return consumers.filter(({ queueUrl }) => queueUrl.endsWith(`/${into}.fifo`))
}

/**
 * Returns the consumers that the replay may go to, with their manifests. If a listed name fits, it reads only that
 * consumer's ledger, because IAM may deny access to the others.
 */
async function readCandidates(
  system: CheckedSystem,
  listed: ConsumerResources | undefined,
  unchecked: Unchecked,
): Promise<readonly WiredConsumer[]> {
  const consumers = system.consumers.filter(
    ({ ledgerTable }) => listed === undefined || ledgerTable === listed.ledgerTable,
  )
  const deployed = await readDeployedConsumers({ ...system, consumers, ledgerTables: [] }, unchecked)
  return deployed.consumers
}

/** Rule 1. `matchConsumer` tries the listed names first, and then the names in the code. */
function matchesAmong(
  candidates: readonly WiredConsumer[],
  listed: ConsumerResources | undefined,
  name: string,
): readonly WiredConsumer[] {
  if (listed === undefined) return matchConsumer(candidates, { name }).consumers

  const withListedName = candidates.filter((consumer) => consumer.name === listed.name)
  return matchConsumer(withListedName, { name: listed.name }).consumers
}

function isSameOrNamesake(consumer: WiredConsumer, other: ConsumerResources): boolean {
  return [consumer, ...(consumer.namesakes ?? [])].some(({ queueUrl }) => queueUrl === other.queueUrl)
}

/** Whether the consumer has the handler for one of the selected types. If none is selected, any type counts. */
function runsHandlerForAny(consumer: WiredConsumer, handler: string, types: readonly string[]): boolean {
  if (types.length === 0) return runsHandler(consumer, handler)
  return types.some((type) => runsHandler(consumer, handler, type))
}

/** Pass `handler` if `name` was taken from it, so that the known handlers are listed. */
function notFoundError(candidates: readonly WiredConsumer[], handler: string | undefined): OutboxError {
  const names = candidates.map((consumer) => consumer.name)
  const hint = handler === undefined ? '' : knownHandlersText(candidates.flatMap(handlersOf))

  const rule = `must be one of the system's consumers: ${names.join(', ') || 'none'}`
  return new OutboxError('INVALID_SETTING', `consumer ${rule}.${hint}`, { details: { path: 'consumer' } })
}

/** Suggests `--into` only if the matches share just the name in their code, and not their listed name. */
function ambiguousError(name: string, listed: readonly ConsumerResources[], matches: readonly WiredConsumer[]): Error {
  const names = matches.map((consumer) => consumer.name)
  const choice = listed.length > 0 ? '' : ` in their code. Choose with --into: ${names.join(', ')}`
  return invalidSetting('consumer', `must name one consumer, but several are called ${name}${choice}`)
}
