import { isFifo, omitUndefined } from '../../base/options.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isActive, lastDue, messageDue, stateOf } from '../../ledger/format/state.ts'
import { listOpenInGroup } from '../../ledger/operations/list-open.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { groupRows } from '../store/dynamo-outbox-rows.ts'
import { ifListed } from '../store/open-lists.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { handlersOf } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'

/** A blocked message that is in flight was received in one batch with the message that blocks it. */
const FIFO_BATCH = 10

type Queue = {
  readonly consumer: WiredConsumer
  readonly visibilityMs: number
  readonly hasHandler: (name: string) => boolean
}

/**
 * Whether another event of the group keeps this event's message in a FIFO queue, even after it was due. `closed` is
 * one of the event's closed ledger rows.
 */
export async function isBlockedInGroup(
  system: CheckedSystem,
  { consumer, visibilityMs, hasHandler }: Queue,
  event: FoundEvent,
  closed: LedgerRow,
): Promise<boolean> {
  const { ledger, queueUrl } = consumer
  const { source, group, sequence = 0 } = event.names ?? closed.event ?? {}
  if (source === undefined || group === undefined || !isFifo(queueUrl)) return false
  const range = { list: 'retrying', group: { source, group }, from: 0, limit: FIFO_BATCH } as const
  const retrying = (await ifListed(listOpenInGroup(ledger, range), ledger, new Set())) ?? []
  const isAhead = (other = 0): boolean => other < sequence || mayBeRedriven(closed)
  if (retrying.some((one) => one.id !== closed.id && hasHandler(one.name) && isAhead(one.event?.sequence))) return true

  // The GSI lacks an event that was closed while it waited for a retry, but its message blocks the group all the same.
  const names = [...new Set([closed.name, ...handlersOf(consumer)])]
  const readAhead = async (): Promise<readonly (LedgerRow | undefined)[]> => {
    const ids = await idsAhead(system, { source, group }, event.row?.summary.sk, mayBeRedriven(closed))
    return readRows(
      ledger,
      ids.flatMap((id) => names.map((name) => ({ id, name }))),
    )
  }
  const ahead = (await ifAllowed(readAhead(), 'other events', new Set())) ?? []
  const isQueued = (row: LedgerRow): boolean =>
    isActive(row) ? stateOf(row) !== 'parked' : (messageDue(row) ?? 0) + visibilityMs > system.clock.now()
  return ahead.some((row) => row !== undefined && isQueued(row))
}

/**
 * A redriven message goes to the end of its group, so a later event can block it too. Its closed row shows only that
 * the event had failed or was parked, and had no retry scheduled.
 */
const mayBeRedriven = (row: LedgerRow): boolean => row.since !== undefined && lastDue(row) <= row.changed

/** Returns the ids of the events before the row `own`. For a redriven event, returns the group's newest ones. */
async function idsAhead(
  system: CheckedSystem,
  group: Parameters<typeof groupRows>[1],
  own: string | undefined,
  isRedriven: boolean,
): Promise<readonly string[]> {
  if (own === undefined && !isRedriven) return []
  const ids: string[] = []
  const end = omitUndefined({ to: isRedriven ? undefined : own })
  for await (const { id, sk } of groupRows(system, group, { ...end, descending: true })) {
    if (sk !== own) ids.push(id)
    if (ids.length === FIFO_BATCH) break
  }
  return ids
}
