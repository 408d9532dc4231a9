import { OutboxError } from '../../base/errors.ts'
import { invalidSetting } from '../../base/options.ts'
import { valuesOf } from '../one-or-many.ts'
import type { CheckedSystem, ConsumerResources } from '../system.ts'
import type { SkippedChecks } from '../unchecked.ts'
import { matchConsumer } from '../wiring/consumer-of.ts'
import { consumerPart, didYouMean, handlersOf } from '../wiring/handler-names.ts'
import { runsHandler } from '../wiring/namesakes.ts'
import { readDeployedConsumers, type WiredConsumer } from '../wiring/wiring.ts'
import { chooseNamesake } from './choose-namesake.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

/**
 * Finds the consumer to replay into. It matches the names in `system.consumers` first, then the names passed to
 * `createConsumer`. Throws `INVALID_SETTING` unless exactly one consumer matches.
 */
export async function findConsumer(
  system: CheckedSystem,
  { consumer: into, handlers = [], type }: ReplayOptions,
  unchecked: SkippedChecks,
): Promise<WiredConsumer> {
  const [handler = ''] = handlers
  const name = into ?? consumerPart(handler)
  const named = byName(system.consumers, name, into)
  // If the name already identifies the consumer, read only its ledger, because IAM may deny access to the other
  // ledgers.
  const consumers = system.consumers.filter(({ ledgerTable }) => ledgerTable === (named[0]?.ledgerTable ?? ledgerTable))
  const deployed = await readDeployedConsumers({ ...system, consumers, ledgerTables: [] }, unchecked)

  const fitting = deployed.consumers.filter((one) => one.name === (named[0]?.name ?? one.name))
  const { consumers: same } = matchConsumer(fitting, { name: named[0]?.name ?? name })
  const [first] = same
  const isApart = ({ queueUrl }: ConsumerResources): boolean =>
    first !== undefined && ![first, ...(first.namesakes ?? [])].some((one) => one.queueUrl === queueUrl)

  // During a move, two namesakes have the handler. Only the listed name says which of them is the old one.
  const types = valuesOf(type)
  const isTaker = (one: WiredConsumer): boolean =>
    types.length === 0 ? runsHandler(one, handler) : types.some((wanted) => runsHandler(one, handler, wanted))
  const isUndecided = named.length !== 1 && same.filter(isTaker).length > 1
  if (isUndecided || [...same, ...named].some(isApart)) {
    const choice = named.length > 0 ? '' : ` in their code. Choose with --into: ${namesOf(same)}`
    throw invalidSetting('consumer', `must name one consumer, but several are called ${name}${choice}`)
  }
  if (first !== undefined) return chooseNamesake(first, handlers, types, into !== undefined && named.length === 1)

  const hint =
    (into === undefined && didYouMean(handler, deployed.consumers.flatMap(handlersOf))) ||
    didYouMean(
      name,
      consumers.map((one) => one.name),
    )
  const rule = `must be one of the system's consumers: ${namesOf(consumers) || 'none'}`
  throw new OutboxError('INVALID_SETTING', `consumer ${rule}.${hint}`, { details: { path: 'consumer' } })
}

function byName(consumers: readonly ConsumerResources[], name: string, into?: string): readonly ConsumerResources[] {
  const same = consumers.filter((one) => one.name === name)
  // The `dev` command names each queue after the consumer's file, so accept that file name too.
  return same.length > 0 ? same : consumers.filter(({ queueUrl }) => queueUrl.endsWith(`/${into}.fifo`))
}

const namesOf = (consumers: readonly ConsumerResources[]): string => consumers.map(({ name }) => name).join(', ')
