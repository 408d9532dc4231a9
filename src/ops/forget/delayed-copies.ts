import { lastDue, stateOf } from '../../ledger/format/state.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { NAMED_ROUND } from '../replay/choose-named.ts'
import type { CheckedSystem } from '../system.ts'
import { ownLedgerEntries } from '../wiring/expected-deliveries.ts'
import { progressAmong } from '../wiring/handler-progress.ts'
import { type Recipient, readRecipients } from '../wiring/recipients.ts'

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
  // The erasure is done by now, so a failed read must not fail it. Nor does it rule anything out.
  const recipients = await readRecipients(system).catch(() => undefined)
  if (recipients === undefined) return system.consumers.map(({ deadLetterQueueUrl }) => deadLetterQueueUrl)

  const findProgress = progressAmong(system, recipients)
  const owed = events
    .filter(({ row }) => row?.summary.state !== 'waiting')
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
 * Whether the event is unfinished, or may have been a dead letter lately. `forget` erases a row's errors and history,
 * so only the round shows a redrive. A replay overwrites the round, but `due` stays 0 in a row that has never failed.
 */
function mayHaveDied({ row }: LedgerEntry, delayedSince: number): boolean {
  if (row === undefined || stateOf(row) !== 'handled') return true
  return row.changed >= delayedSince && (row.round < NAMED_ROUND ? row.round > 0 : lastDue(row) > 0)
}

/** No handler has to finish an erased event, so a second `forget` would take it for finished. */
function beforeErasure({ row, ...event }: FoundEvent): FoundEvent {
  if (row === undefined) return { ...event, forgotten: false, row }
  const { forgotten: _, ...summary } = row.summary
  return { ...event, forgotten: false, row: { ...row, summary } }
}
