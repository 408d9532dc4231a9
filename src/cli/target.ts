import { omitUndefined } from '../base/options.ts'
import { nameInCounts } from '../ops/state-names.ts'
import { createTally, type Tally } from '../ops/tally.ts'
import { ifAny, type MaybeUnchecked } from '../ops/unchecked.ts'
import type { Io } from './io.ts'
import { type Block, exact, indented, printToStderr } from './report.ts'

/** What a command that changes data acts on. */
export type Target = {
  readonly system: string
  readonly region: string
  /** Consumers that may belong to another outbox, each with the flag that includes it. */
  readonly leftAlone: readonly { readonly name: string; readonly ledgerTable: string; readonly flag: string }[]
}

/** Names the system before a change that may take long, so that you can still press Ctrl-C. */
export function announce(io: Io, { system, region }: Target): void {
  printToStderr(io, `Working on ${system} in ${region} …`)
}

export function describeTarget(target: Target, tally: Tally): Block {
  const named = createTally()
  for (const [handler, states] of Object.entries(tally.counts()))
    for (const [state, events] of Object.entries(states)) named.add(handler, nameInCounts(handler, state), events)
  const handlers = Object.entries(named.counts()).map(([handler, states]) => {
    const counts = Object.entries(states).map(([state, events]) => `${events.toLocaleString('en')} ${state}`)
    return `${handler}: ${counts.join(', ')}`
  })
  return [`System: ${target.system}. Region: ${target.region}.`, indented(handlers), describeLeftAlone(target)]
}

/** The flag is not wrapped, so that you can copy it. */
export function describeLeftAlone({ leftAlone }: Target): Block {
  return leftAlone.map(({ name, flag }) => [
    `! Consumer ${name} is left alone: it may belong to another outbox. To include it, add:`,
    exact(`  ${flag}`),
  ])
}

/** A result for `--json`. Scripts look at `unchecked`, so that also names the consumers that were left alone. */
export function withTarget(result: object, target: Target, tally: Tally): object {
  const left = target.leftAlone.map(
    ({ name, flag }) => `consumer ${name}: it may belong to another outbox. To include it, add ${flag}`,
  )
  const { unchecked: own = [] }: MaybeUnchecked = result
  const unchecked = ifAny([...own, ...left])
  return { ...result, ...omitUndefined({ unchecked }), target: { ...target, counts: tally.counts() } }
}

/** Whether a handler's name says that it runs in a consumer that was left alone. A construct's id may be capitalized. */
export function isLeftAlone({ leftAlone }: Target, handler: string): boolean {
  return leftAlone.some(({ name }) => name.toLowerCase() === handler.split('/', 1)[0]?.toLowerCase())
}

/** How the title of a system names a consumer. */
export const consumerTitle = (name: string): string => `consumer ${name}`
