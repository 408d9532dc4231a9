import { pluralize } from '../../base/words.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { wasHandled } from '../../ledger/format/state.ts'
import type { RowKey } from '../../table/row.ts'
import { possibleFormerNames, unlistedNames } from '../wiring/renames.ts'
import { isReplayable } from '../wiring/replayable.ts'
import { knownSince } from '../wiring/version-history.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { watchLedgerAge } from './dynamo-ledger-age.ts'
import { type MayHaveExpired, readLedgerRetention } from './ledger-retention.ts'

/*
 * The ledger says that a handler has not finished an event. May its work have been done anyway? It may if:
 *
 *   1. A possible former name of the handler has finished the event, or a page of it.
 *   2. The event is older than the ledger table, so an earlier ledger may have recorded it.
 *   3. Another Region has sent it, and so has recorded it in its own ledger.
 *   4. A version without the handler took it, and may have done the work in other code.
 *   5. It has no ledger row, and is older than the rows of a consumer that has never stored its retention. With a
 *      known retention, neither command takes such an event for unfinished.
 *
 * A `replayable` handler may run twice. But it withholds only the follow-up events and pages that its own name has
 * written, so case 1 still applies to it if the former name wrote any. Otherwise it gets the event, with a warning.
 */

/** An event that a repair is about to send. */
export type UnfinishedEvent = {
  readonly key: RowKey
  readonly type: string
  /** The earliest time at which a handler can have received it, in epoch milliseconds. */
  readonly first: number
  /** The handlers that would get it. */
  readonly handlers: readonly string[]
  /** Returns the event's ledger rows for these names. */
  readonly readRows: (names: readonly string[]) => Promise<readonly LedgerRow[]>
  /** Returns all names that have a ledger row for the event. */
  readonly readNames: () => Promise<readonly string[]>
  readonly wasSentElsewhere?: boolean
  /** The handlers that were not part of the version that took it. */
  readonly skipped?: readonly string[] | undefined
}

type RepeatCheck = {
  readonly check: (event: UnfinishedEvent) => Promise<boolean>
  /** One warning for each cause that `check` has found. */
  readonly warnings: () => readonly string[]
}

/** One of the five cases. `text` words it for a count such as `3 events`. */
type Cause = { readonly text: (events: string) => string; readonly isHarmful: boolean }

export function createRepeatCheck(consumer: WiredConsumer): RepeatCheck {
  const ledgerAgeText = watchLedgerAge(consumer)
  const mayHaveLostRows = watchUnknownRetention(consumer)
  const found = new Map<string, Pick<Cause, 'text'> & { readonly events: number }>()

  const check: RepeatCheck['check'] = async (event) => {
    const { handlers, skipped = [] } = event
    if (handlers.length === 0) return false

    const runsOnce = (name: string): boolean => !isReplayable(consumer, name)
    const ofWholeEvent = [
      await ledgerAgeText(event.first),
      event.wasSentElsewhere ? otherRegionText : undefined,
      (await mayHaveLostRows(event)) ? expiredText(consumer.name) : undefined,
    ]
    const causes: readonly Cause[] = [
      ...(await findFormerWork(consumer, event)),
      ...ofWholeEvent.flatMap((text) => (text === undefined ? [] : { text, isHarmful: handlers.some(runsOnce) })),
      ...handlers.flatMap((name) =>
        skipped.includes(name) ? { text: skippedText(name), isHarmful: runsOnce(name) } : [],
      ),
    ]

    for (const { text } of causes) {
      const kind = text('')
      found.set(kind, { text, events: (found.get(kind)?.events ?? 0) + 1 })
    }
    return causes.some(({ isHarmful }) => isHarmful)
  }

  const warnings = (): readonly string[] =>
    Array.from(found.values(), ({ text, events }) => text(pluralize(events, 'event')))
  return { check, warnings }
}

/** Case 1. It makes a request only if a handler has former names, or may have. */
async function findFormerWork(consumer: WiredConsumer, event: UnfinishedEvent): Promise<readonly Cause[]> {
  const names = event.first < knownSince(consumer) ? await event.readNames() : []
  const rivals = event.handlers.flatMap((name) => [
    ...possibleFormerNames(consumer, name, event.type),
    ...unlistedNames(consumer, name, names),
  ])
  if (rivals.length === 0) return []

  const rows = await event.readRows([...new Set(rivals.map(({ other }) => other))])
  return rivals.flatMap(({ name, other }) => {
    const row = rows.find((one) => one.name === other)
    const hasWritten = row?.paged !== undefined || Boolean(row?.wrote?.length)
    if (!hasWritten && !wasHandled(row)) return []

    const text = (events: string): string =>
      `${other} has already handled ${events}, and may be another name of ${name}.`
    return { text, isHarmful: hasWritten || !isReplayable(consumer, name) }
  })
}

/** Case 5. It samples the ledger once, and only if the consumer has no manifest. */
function watchUnknownRetention(consumer: WiredConsumer): (event: UnfinishedEvent) => Promise<boolean> {
  let reading: Promise<MayHaveExpired | undefined> | undefined

  return async ({ first, readNames }) => {
    if (consumer.lastRun !== undefined) return false
    reading ??= readLedgerRetention(consumer)
    const mayHaveExpired = await reading
    return mayHaveExpired?.(first) === true && (await readNames()).length === 0
  }
}

function expiredText(consumer: string): Cause['text'] {
  return (events) =>
    `The ledger rows of ${events} may have expired. ${consumer} has never stored its handlers and their retention, which needs dynamodb:UpdateItem on its ledger.`
}

const otherRegionText: Cause['text'] = (events) =>
  `Each Region has its own ledger, so this one cannot tell what became of ${events} that another Region has sent.`

function skippedText(name: string): Cause['text'] {
  return (events) => `A version without ${name} took ${events}, and may have done that work in other code.`
}
