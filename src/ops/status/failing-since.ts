import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { failingSince } from '../planned-waits.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { HandlerStatus } from './failures.ts'

/**
 * Sets each handler's "failing since" time (`since`) to the first failure of its `example` event. The time that
 * `status` reports can be too late, if it is when the event became a dead letter. It can also be too early, if it is
 * when the event began a routine wait, such as for a rate limit.
 *
 * Reads at most two rows per failing handler from each ledger table.
 */
export async function correctFailingSince(
  system: CheckedSystem,
  handlers: readonly HandlerStatus[],
): Promise<readonly HandlerStatus[]> {
  const keys = handlers.flatMap(({ name, example, ofDead }) =>
    [...new Set([example, ofDead?.example])].flatMap((id) => (id ? { id, name } : [])),
  )
  if (keys.length === 0) return handlers

  const found = await Promise.all(ledgers(system).map((ledger) => ifAllowed(readRows(ledger, keys), '', new Set())))
  const rows = found.flat().filter((row) => row !== undefined)

  return handlers.map((handler) => {
    const { name, ofDead, retrying, waiting } = handler
    const began = ({ example, since }: Pick<HandlerStatus, 'example' | 'since'>, isOpen = false): number => {
      const row = rows.find((one) => one.id === example && one.name === name)
      if (row === undefined) return since
      return isOpen && (row.turn ?? row.paged) ? failingSince(row) : Math.min(since, failingSince(row))
    }

    return {
      ...handler,
      since: began(handler, retrying + waiting > 0),
      ...(ofDead && { ofDead: { ...ofDead, since: began(ofDead) } }),
    }
  })
}
