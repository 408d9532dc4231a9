import { omitUndefined } from '../../base/members.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { isDead } from '../../ledger/format/state.ts'
import { readManifests } from '../../ledger/manifests/dynamo-manifests.ts'
import { type DiscardSettings, discardLedgerEntry } from '../../ledger/operations/change-ledger-entry.ts'
import { emptyLedgerEntry, type LedgerEntry, readLedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { scanLedger } from '../store/open-lists.ts'
import type { DlqCopy } from '../stored-messages/classify-copy.ts'
import { rememberBody } from '../stored-messages/match-copy.ts'
import { readDeadLetter } from '../stored-messages/read-copy.ts'
import type { LetterTarget, Resolution, ResolveLetters } from '../stored-messages/resolve-letters.ts'
import { type DeadLetter, storedLetter } from '../stored-messages/stored-letters.ts'
import { ifAllowed, type SkippedChecks } from '../unchecked.ts'
import { consumerOf } from '../wiring/consumer-of.ts'
import { namesakesOf, runsHandler } from '../wiring/namesakes.ts'
import type { Selector, SelectorOptions } from './choose-letters.ts'

const DENIED =
  'a replay may run discarded messages that had no ledger row: that needs dynamodb:UpdateItem on the ledger'

/**
 * Creates the function that discards dead letters. A ledger row may have changed since it was listed, so right before
 * each write, the function asks `judge` whether the row is still selected. It passes errors to `onError`, so that
 * the other writes of a batch are awaited and reported. If a row has joined a hold since it was listed, `onNewHold` gets
 * it before the write.
 */
export function createDiscard(
  { system, unchecked }: SelectorOptions & { readonly unchecked: SkippedChecks },
  act: HistoryEntry,
  judge: Selector,
  onError: (error: unknown) => void,
  onNewHold: (letter: DeadLetter) => void,
): ResolveLetters {
  const samples = new Map<string, Promise<ReadonlySet<string>>>()
  const retentions = new Map<string, Promise<number>>()

  const close = async (
    entry: LedgerEntry,
    takes: (found: LedgerEntry) => boolean,
    { mayBeQueued = false }: Pick<DiscardSettings, 'mayBeQueued'> = {},
  ): ReturnType<typeof discardLedgerEntry> => {
    const { ledger, row } = entry
    if (row === undefined && !retentions.has(ledger.tableName)) retentions.set(ledger.tableName, readRetention(ledger))
    return discardLedgerEntry(entry, act, takes, { keepSeconds: await retentions.get(ledger.tableName), mayBeQueued })
  }

  /**
   * Finds the consumer's name as given to `createConsumer`, by sampling its ledger. That name may differ from the one
   * in the system's configuration.
   */
  const consumerNames = async ({ ledger, consumer }: DeadLetter): Promise<readonly string[]> => {
    if (!samples.has(ledger.tableName)) samples.set(ledger.tableName, sampleConsumers(ledger))
    const names = [...((await samples.get(ledger.tableName)) ?? [])]
    const own = names.filter((name) => consumerOf(system, { ledger, name }) === consumer)
    return own.length > 0 || consumer === undefined ? own : [consumer.name]
  }

  /** `<consumer>/-` would also stand for the handlers of a namesake, so a consumer that has one lists its own. */
  const allHandlers = async (letter: DeadLetter, type: string | undefined): Promise<readonly string[]> => {
    const { consumer } = letter
    if (consumer?.handlers !== undefined && namesakesOf(system.consumers, consumer).length > 0)
      return consumer.handlers.filter((name) => runsHandler(consumer, name, type))
    return (await consumerNames(letter)).map((name) => `${name}/-`)
  }

  /**
   * Writes a `discarded` ledger row for each of the message's handlers that has no row yet. If the message names no
   * handlers, it writes one row under the name `<consumer>/-`, which stands for all handlers of the consumer.
   */
  const closeUnstarted = async (letter: DeadLetter, { message, ledgerEntries }: DlqCopy): Promise<void> => {
    const { handlers, event, hasId } = readDeadLetter(message)
    // A `discarded` ledger row keeps a replay from running the event. A message that is not an event cannot be
    // replayed, so it needs no such row.
    if (event === undefined && !hasId) return

    const names = handlers.length > 0 ? handlers : await allHandlers(letter, event?.type)
    for (const name of names.filter((wanted) => !ledgerEntries.some((one) => one.name === wanted))) {
      const none = { ...emptyLedgerEntry(letter.ledger, { id: letter.id, name }), ...omitUndefined({ event }) }
      await ifAllowed(
        close(none, ({ row }) => row === undefined),
        DENIED,
        unchecked,
      )
    }
  }

  const discardCopy = async (letter: DeadLetter, copy: DlqCopy): Promise<Resolution> => {
    const takes = ({ redrivenAt }: LedgerEntry): boolean =>
      redrivenAt === undefined || judge({ item: { ...letter.item, handler: letter.name, redriven: true } }) === 'chosen'
    // If SQS itself moved the message to the DLQ, the message does not say which handler failed. Discard it for every
    // handler of its consumer that has not finished it.
    const isForIt = (one: LedgerEntry): boolean =>
      one.name === letter.name || (!isDead(one.row) && consumerOf(system, one) === letter.consumer)
    for (const one of copy.ledgerEntries.filter((found) => found.parts === 0 && isForIt(found)))
      if ((await close(one, takes)) === 'refused') return { outcome: 'left' }

    await closeUnstarted(letter, copy)
    return { outcome: 'done' }
  }

  const discardOne = async ({ letter, copy }: LetterTarget): Promise<Resolution> => {
    if (copy !== undefined) return discardCopy(letter, copy)

    const found = await readLedgerEntry(letter.ledger, letter)
    rememberBody(letter, found)

    const takes = (entry: LedgerEntry): boolean => {
      const current = storedLetter(system, entry)
      if (judge(current) !== 'chosen') return false

      if (current.hold !== undefined && current.hold !== letter.hold) onNewHold(current)
      return true
    }
    return {
      outcome: found !== undefined && (await close(found, takes, { mayBeQueued: true })) === 'closed' ? 'done' : 'left',
    }
  }

  const leave = (error: unknown): Resolution => {
    onError(error)
    return { outcome: 'left' }
  }

  return (targets) => Promise.all(targets.map((target) => discardOne(target).catch(leave)))
}

async function sampleConsumers(ledger: LedgerTable): Promise<ReadonlySet<string>> {
  const names = new Set<string>()
  await scanLedger(ledger, ({ name }) => names.add(name.replace(/\/.*/, '')))
  return names
}

/** Returns the longest retention of the ledger's consumers in seconds, or 0 if it is unknown. */
async function readRetention(ledger: LedgerTable): Promise<number> {
  const manifests = (await ifAllowed(readManifests(ledger), 'manifests', new Set())) ?? []
  return Math.max(0, ...manifests.map(({ keepSeconds }) => keepSeconds))
}
