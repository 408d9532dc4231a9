import { type HeldGroup, HOW_TO_RELEASE } from '../../base/held-group.ts'
import { commandLine, type Flags } from '../command-line.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'

/* What releases a held group? All commands and the console give this advice. */

/** What releases a held group. `text` has no final period, and `command` is a dry run. */
type Release = { readonly text: string; readonly command: string }

/** Returns the deployed handler that seems to be the new name of an absent one. */
export type FindSuccessor = (absent: string) => string | undefined

/** `deployed` has the names of all handlers that are known to exist. */
export function releaseOf(hold: HeldGroup, deployed: readonly string[], findSuccessor?: FindSuccessor): Release {
  // After a consumer's rename, no handler of its old name is known.
  const removed = absentHandlerOf(hold, deployed) ?? [hold.handler].find((name) => findSuccessor?.(name))
  const as = removed && findSuccessor?.(removed)
  // Setting a renamed handler's events aside would let the group's later events overtake them.
  if (as !== undefined)
    return {
      text: `${removed} is no longer deployed, so its events block the group. If ${as} is its new name, redrive them with --as. Otherwise, use --set-aside: the group goes on, and they stay dead letters until you redrive or discard them`,
      command: commandLine('redrive', [], { handler: removed, as }),
    }
  if (removed !== undefined)
    return {
      text: `${removed} is no longer deployed, so its events block the group. If you have renamed it, redrive them with --as. Otherwise, set them aside: the group goes on, and they stay dead letters until you redrive or discard them`,
      command: commandLine('redrive', [], { handler: removed, 'set-aside': true }),
    }

  const redrive = commandLine('redrive', [hold.id])
  if (hold.state === 'dead') return { text: HOW_TO_RELEASE, command: redrive }
  if (hold.state === 'parked') return { text: 'A redrive releases such a group', command: redrive }
  return { text: 'The parked events follow once that event is handled', command: commandLine('show', [hold.id]) }
}

/** Up to this many holds are released by their ids. */
const FEW_HOLDS = 5

/** Whether the advice for this hold is to redrive it. */
export function needsRedrive(hold: HeldGroup, deployed: readonly string[]): boolean {
  return (hold.state === 'dead' || hold.state === 'parked') && absentHandlerOf(hold, deployed) === undefined
}

/**
 * Returns the one dry run that releases all holds that need a redrive, or undefined if none does. An event can be dead
 * in several handlers, which only the listed `items` show. `filter` narrows a selection by handler.
 */
export function releaseAllCommand(
  holds: readonly HeldGroup[],
  deployed: readonly string[],
  items: readonly DeadItem[],
  filter: Flags = {},
): string | undefined {
  const due = holds.filter((hold) => needsRedrive(hold, deployed))
  if (due.length === 0) return undefined
  if (due.length <= FEW_HOLDS) return commandLine('redrive', [...new Set(due.map(({ id }) => id))])

  const alsoDead = items.filter(({ state, behind }) => state === 'dead' && behind !== undefined)
  const names = [...due, ...alsoDead].map(({ handler }) => handler).filter((name) => !wasRemoved(name, deployed))
  return commandLine('redrive', [], { handler: names.sort(), ...filter })
}

/** The first handler that the group waits for, although it is no longer deployed. */
export function absentHandlerOf(hold: HeldGroup, deployed: readonly string[]): string | undefined {
  return [hold.handler, ...hold.handlers].find((name) => wasRemoved(name, deployed))
}

/** If no handler of its consumer is known, the consumer may only be unknown to this command. */
export function wasRemoved(handler: string, deployed: readonly string[]): boolean {
  const consumer = handler.slice(0, handler.indexOf('/') + 1)
  if (consumer === '' || isConsumerWide(handler)) return false
  return !deployed.includes(handler) && deployed.some((name) => name.startsWith(consumer))
}
