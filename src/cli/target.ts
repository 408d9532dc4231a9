import { omitUndefined } from '../base/members.ts'
import type { Tally } from '../ops/tally.ts'
import { undefinedIfEmpty, type WithUnchecked } from '../ops/unchecked.ts'
import type { Io } from './io.ts'
import { type Block, indented, printToStderr, verbatim } from './report.ts'

/** The system and Region that a data-changing command operates on. */
export type TargetSystem = {
  readonly system: string
  readonly region: string
  /**
   * Consumers that were excluded because they may belong to another outbox. `flag` is the CLI flag that would include
   * the consumer.
   */
  readonly leftAlone: readonly { readonly name: string; readonly ledgerTable: string; readonly flag: string }[]
}

/**
 * Prints the target system before a long-running change, so that the operator can press Ctrl-C if it is the wrong one.
 */
export function printTarget(io: Io, { system, region }: TargetSystem): void {
  printToStderr(io, `Working on ${system} in ${region} …`)
}

export function describeTarget(target: TargetSystem, tally: Tally): Block {
  const handlers = Object.entries(tally.counts()).map(([handler, states]) => {
    const counts = Object.entries(states).map(([state, events]) => `${events.toLocaleString('en')} ${state}`)
    return `${handler}: ${counts.join(', ')}`
  })
  return [`System: ${target.system}. Region: ${target.region}.`, indented(handlers), describeLeftAlone(target)]
}

/**
 * Warns about each consumer that the command left out because it may belong to another outbox. The flag that would
 * include that consumer is printed without line wrapping, so that it can be copied.
 */
export function describeLeftAlone({ leftAlone }: TargetSystem): Block {
  return leftAlone.map(({ name, flag }) => [
    `! Consumer ${name} is left alone: it may belong to another outbox. To include it, add:`,
    verbatim(`  ${flag}`),
  ])
}

/**
 * Adds the outbox and Region that the command worked on to its `--json` result. Consumers that were left out because
 * they might belong to another outbox are added to `unchecked`, so that scripts can tell that the result is incomplete.
 */
export function withTarget(result: object, target: TargetSystem, tally: Tally): object {
  const left = target.leftAlone.map(
    ({ name, flag }) => `consumer ${name}: it may belong to another outbox. To include it, add ${flag}`,
  )
  const { unchecked: own = [] }: WithUnchecked = result
  const unchecked = undefinedIfEmpty([...own, ...left])
  return { ...result, ...omitUndefined({ unchecked }), target: { ...target, counts: tally.counts() } }
}

/**
 * Returns true if a `consumer/handler` name refers to a consumer that the CLI leaves out because it might belong to
 * another outbox. Ignores case, because the consumer `shipping` may be listed under its CDK construct id `Shipping`.
 */
export function isLeftAlone({ leftAlone }: TargetSystem, handler: string): boolean {
  return leftAlone.some(({ name }) => name.toLowerCase() === handler.split('/', 1)[0]?.toLowerCase())
}

/** Formats a consumer for the "System: …" line of the CLI's output. */
export const consumerTitle = (name: string): string => `consumer ${name}`
