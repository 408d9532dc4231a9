import { lastDue, stateOf } from '../../ledger/format/state.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { NAMED_ROUND } from '../replay/rounds.ts'
import type { CheckedSystem } from '../system.ts'
import { ownLedgerEntries } from '../wiring/expected-deliveries.ts'
import { progressAmong } from '../wiring/handler-progress.ts'
import { type Recipient, readRecipients } from '../wiring/recipients.ts'

/*
 * In which DLQs may a delayed message be a copy of an erased event? SQS does not show such a message, so the answer is
 * inferred from the tables. *Suspect* here has nothing to do with crashes. A consumer's DLQ is suspect in four cases:
 *
 *   1. IAM denies reading its ledger, or the consumers cannot be read at all.
 *   2. One of its handlers has yet to finish the event. A scheduled event does not count.
 *   3. One of its ledger rows for the event is not handled, or may have been a dead letter lately (`mayHaveDied`).
 *   4. The event was sent to it, but it has neither a ledger row for the event nor a manifest.
 */

/**
 * Returns the URLs of the suspect DLQs. `delayedSince` is the earliest time at which a delayed message can have been
 * sent, in epoch milliseconds.
 */
export async function findSuspectQueues(
  system: CheckedSystem,
  events: readonly FoundEvent[],
  delayedSince: number,
): Promise<readonly string[]> {
  // The erasure is done by now, so a failed read must not fail it. Nor does it rule anything out.
  const recipients = await readRecipients(system).catch(() => undefined)
  if (recipients === undefined) return system.consumers.map(({ deadLetterQueueUrl }) => deadLetterQueueUrl)

  const findProgress = progressAmong(system, recipients)
  const owed = events
    .filter(({ row }) => row?.summary.state !== 'scheduled')
    .flatMap((event) => findProgress(beforeErasure(event)).owedBy)

  const mayHaveCopy = (consumer: Recipient, event: FoundEvent): boolean => {
    const entries = ownLedgerEntries(consumer, event)
    if (entries.length > 0) return entries.some((entry) => mayHaveDied(entry, delayedSince))

    // `owed` can lack a consumer that has never run, because its handlers may be unknown.
    const addressed = event.row?.sent?.to.flatMap((hash) => recipients.of(hash, event.row?.summary.region)) ?? []
    return consumer.manifests.length === 0 && addressed.includes(consumer)
  }
  const isSuspect = (consumer: Recipient): boolean =>
    consumer.unknown === 'denied' ||
    owed.some(({ name, ledgerTable }) => ledgerTable === consumer.ledgerTable && consumer.owns(name)) ||
    events.some((event) => mayHaveCopy(consumer, event))

  return recipients.all.filter(isSuspect).map(({ deadLetterQueueUrl }) => deadLetterQueueUrl)
}

/**
 * Whether the event is not handled, or may have been a dead letter since `delayedSince`. A handled dead letter must
 * have been redriven or replayed. `forget` erases a row's errors and history, so other attributes have to show that:
 *
 * - A round below `NAMED_ROUND` counts redrives, so 0 rules a dead letter out.
 * - Any other round, such as a replay's, hides that count. But `due` stays 0 in a row that has never failed. A redrive
 *   resets `due` if the dead letter holds its group, so a third run counts too.
 */
function mayHaveDied({ row }: LedgerEntry, delayedSince: number): boolean {
  if (row === undefined || stateOf(row) !== 'handled') return true
  return row.changed >= delayedSince && (row.round < NAMED_ROUND ? row.round > 0 : lastDue(row) > 0 || row.runs > 2)
}

/** No handler has to finish an erased event, so a second `forget` would take it for finished. */
function beforeErasure({ row, ...event }: FoundEvent): FoundEvent {
  if (row === undefined) return { ...event, forgotten: false, row }
  const { forgotten: _, ...summary } = row.summary
  return { ...event, forgotten: false, row: { ...row, summary } }
}
