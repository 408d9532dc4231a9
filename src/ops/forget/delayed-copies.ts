import { stateOf } from '../../ledger/format/state.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { FoundEvent } from '../find/find-event.ts'
import type { CheckedSystem } from '../system.ts'
import { ownLedgerEntries } from '../wiring/expected-deliveries.ts'
import { progressAmong } from '../wiring/handler-progress.ts'
import { type Recipient, readRecipients } from '../wiring/recipients.ts'
import { deliveriesOf, maySubscribe, wentElsewhere } from './deliveries.ts'

/**
 * Returns the URLs of the DLQs in which a delayed message may be a copy of one of these events. SQS does not show such
 * a message, so the ledger decides: the DLQ's consumer has or had a dead letter of the event, or has not finished it.
 * `delayedSince` is the earliest time at which a delayed message can have been sent, in epoch milliseconds.
 */
export async function findSuspectQueues(
  system: CheckedSystem,
  events: readonly FoundEvent[],
  delayedSince: number,
): Promise<readonly string[]> {
  const recipients = await readRecipients(system)
  const deliveries = deliveriesOf(recipients, events)
  const findProgress = progressAmong(system, recipients)

  const mayHaveCopy = (consumer: Recipient, event: FoundEvent): boolean => {
    const entries = ownLedgerEntries(consumer, event)
    if (entries.some((entry) => mayHaveDied(entry, delayedSince))) return true
    if (entries.length > 0)
      return findProgress(beforeErasure(event)).owedBy.some(
        ({ name, ledgerTable }) => ledgerTable === consumer.ledgerTable && consumer.owns(name),
      )

    if (!mayBeSent(event) || wentElsewhere(deliveries, consumer, event)) return false
    return consumer.names.some((name) => maySubscribe(consumer, name, event, event.names?.type))
  }

  return recipients.all
    .filter((consumer) => events.some((event) => mayHaveCopy(consumer, event)))
    .map(({ deadLetterQueueUrl }) => deadLetterQueueUrl)
}

/**
 * Whether the event is unfinished, or may have been a dead letter lately. A handled row shows that only by its round,
 * which a replay raises too. So it counts only while a copy from before its last run can still be delayed.
 */
function mayHaveDied({ row }: LedgerEntry, delayedSince: number): boolean {
  return row === undefined || stateOf(row) !== 'handled' || (row.round > 0 && row.changed >= delayedSince)
}

/** `forget` stores an event that it has stopped as relayed, but without destinations. */
function mayBeSent({ row }: FoundEvent): boolean {
  if (row === undefined || row.sent !== undefined) return true
  const { state, accepted, forgotten } = row.summary
  return state === 'pending' || accepted.length > 0 || (state === 'relayed' && forgotten === undefined)
}

/** No handler has to finish an erased event, so a second `forget` would take it for finished. */
function beforeErasure({ row, ...event }: FoundEvent): FoundEvent {
  if (row === undefined) return { ...event, forgotten: false, row }
  const { forgotten: _, ...summary } = row.summary
  return { ...event, forgotten: false, row: { ...row, summary } }
}
