import type { Message } from '@aws-sdk/client-sqs'
import { OutboxError } from '../../errors.ts'
import { decodeBody } from '../../event/codec.ts'
import { checkOptions } from '../../options.ts'
import type { RowState } from '../../table/row.ts'
import { forgetHandlerState, readHandlerStates } from '../dynamo-ledger-rows.ts'
import { forgetKey, forgetRow } from '../dynamo-row-changes.ts'
import { checkRef, type EventRef, eventIdOf, findExpired, findRow } from '../inspect/find-event.ts'
import type { ScanConsent } from '../inspect/list-rows.ts'
import { type HistoryEntry, historyEntry } from '../inspect/row-summary.ts'
import { remove } from '../sqs-queues.ts'
import { type CheckedSystem, checkSystem, deadLetterQueues, ledgerTables, type OutboxSystem } from '../system.ts'
import type { ProgressOptions } from './list-dead-letters.ts'
import { readDeadLetter } from './read-copy.ts'
import { walkDeadLetters } from './walk-queue.ts'

export type ForgetOptions = ProgressOptions &
  ScanConsent & {
    /** Who does this. Recorded. 1–64 printable ASCII characters. */
    readonly by: string
    /** Why. Recorded. 1–128 bytes. */
    readonly reason?: string
    /** Also forgets an event that was not delivered yet. It will never be delivered. Default: false. */
    readonly undelivered?: boolean
  }

const OPTIONS = {
  by: true,
  reason: true,
  undelivered: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof ForgetOptions, true>

export type ForgetReport = {
  /** `not-found`: the row has expired, or the event was never written. */
  readonly row: 'forgotten' | 'not-found'
  /** Ledger rows whose texts were deleted. */
  readonly entries: number
  /** Messages deleted from dead-letter queues. */
  readonly messages: number
}

const TRIES = 5

/**
 * Deletes the data of one event, for a privacy request: from its row, from the ledger and from the dead-letter queues.
 *
 * Until the rows expire, they still show the event's source, type, key or group, its times, and which handlers ran. So
 * a key that contains personal data stays until then. This function cannot reach messages in a queue that are not
 * handled yet, records in the stream (24 hours), backups, and data that your handlers have stored.
 *
 * If the row has expired, use the event's id. The key still works for 30 days if the event is in a group, or if it is a
 * dead letter.
 *
 * You can repeat the call if it fails. Throws `INVALID_USE` for an event that was not delivered yet, unless
 * `undelivered` is set; `INVALID_SETTING`; and errors of the AWS SDK unchanged.
 */
export async function forget(system: OutboxSystem, ref: EventRef, options: ForgetOptions): Promise<ForgetReport> {
  checkOptions('forget', options, OPTIONS)
  checkRef('forget', ref)
  const checked = checkSystem('forget', system)
  const { by, reason } = options
  const act = historyEntry('forget', { by, reason, at: checked.clock.now() })
  const { row, id } = await forgetTheRow(checked, { ref, options, act })
  if (id === undefined) return { row, messages: 0, entries: 0 }
  return { row, messages: await deleteLetters(checked, id, options), entries: await forgetEntries(checked, id, act) }
}

type Job = { readonly ref: EventRef; readonly options: ForgetOptions; readonly act: HistoryEntry }

type Forgotten = { readonly row: ForgetReport['row']; readonly id: string | undefined }

async function forgetTheRow(system: CheckedSystem, { ref, options, act }: Job): Promise<Forgotten> {
  for (let tries = 1; tries <= TRIES; tries += 1) {
    const found = await findRow(system, ref, options)
    if (found === undefined) {
      const id = await findExpired(system, ref, options)
      if (id !== undefined && 'key' in ref) await forgetKey(system, { ...ref, id })
      return { row: 'not-found', id }
    }
    const { summary, body = '' } = found
    const id = eventIdOf(found)
    if (summary.forgotten !== undefined) return { row: 'forgotten', id }
    if (UNDELIVERED.has(summary.state) && options.undelivered !== true)
      throw new OutboxError('INVALID_USE', STILL_PENDING)
    // This comes first, because the body has the key, and `forgetRow` deletes the body.
    const decoded = decodeBody(body)
    if (decoded.ok && decoded.event.group !== undefined) await forgetKey(system, decoded.event)
    if ((await forgetRow(system, summary, act)) === 'written') return { row: 'forgotten', id }
  }
  throw new OutboxError('UNAVAILABLE', 'Other processes kept changing the row. Wait a moment, then try again.')
}

const UNDELIVERED: ReadonlySet<RowState> = new Set(['pending', 'waiting', 'worker'])

const STILL_PENDING =
  'This event has not been delivered yet. Wait until it is relayed. Or set `undelivered` (--undelivered) to forget it now: then it is never delivered.'

async function deleteLetters(
  system: CheckedSystem,
  id: string,
  { signal, onProgress }: ProgressOptions,
): Promise<number> {
  let deleted = 0
  let seen = 0
  for (const queue of deadLetterQueues(system)) {
    const visit = async (messages: readonly Message[]): Promise<readonly Message[]> => {
      seen += messages.length
      onProgress?.(seen)
      const gone = await remove(
        queue,
        messages.filter((message) => readDeadLetter(message).id === id),
      )
      deleted += gone.length
      return gone
    }
    await walkDeadLetters(queue, visit, signal)
  }
  return deleted
}

async function forgetEntries(system: CheckedSystem, id: string, act: HistoryEntry): Promise<number> {
  let forgotten = 0
  for (const tableName of ledgerTables(system)) {
    const ledger = { dynamo: system.dynamo, tableName }
    for (const entry of await readHandlerStates(ledger, id))
      if (await forgetHandlerState(ledger, entry, act)) forgotten += 1
  }
  return forgotten
}
