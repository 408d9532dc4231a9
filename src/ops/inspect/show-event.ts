import { readContent } from '../../consumer/message.ts'
import { checkOptions, given } from '../../options.ts'
import { eventRowKey } from '../../table/row.ts'
import { type DeadItem, messageItems, type ProgressOptions } from '../dead-letters/list-dead-letters.ts'
import { type HandlerState, readHandlerStates } from '../dynamo-ledger-rows.ts'
import { readRow } from '../dynamo-outbox-rows.ts'
import { type CheckedSystem, checkSystem, ledgerTables, type OutboxSystem } from '../system.ts'
import {
  checkRef,
  type EventRef,
  eventIdOf,
  type FoundRow,
  findExpired,
  findLetters,
  findRow,
  type Letter,
} from './find-event.ts'
import type { ScanConsent } from './list-rows.ts'
import type { RowSummary } from './row-summary.ts'

export type ShowOptions = ProgressOptions &
  ScanConsent & {
    /** Also returns the body, which contains the event's data. Default: false. */
    readonly data?: boolean
  }

const OPTIONS = {
  data: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof ShowOptions, true>

export type EventView = {
  readonly id: string
  /** Absent if the row has expired, was never written, or cannot be found by its id without a scan. */
  readonly row?: RowSummary
  /** The event as CloudEvents JSON. Only with `data`. */
  readonly body?: string
  /** What each handler has done with the event. */
  readonly handlers: readonly (HandlerState & { readonly ledgerTable: string })[]
  /** The event's messages in the dead-letter queues. */
  readonly deadLetters: readonly DeadItem[]
}

/**
 * Shows one event: its row, what each handler and each operator has done, and its dead letters. Undefined if it finds
 * nothing.
 *
 * It reads the dead-letter queues only if a handler has given up, or if neither table knows the event. That takes three
 * requests per ten messages. Nobody else can receive these messages in the meantime.
 *
 * Throws `INVALID_SETTING`, and errors of the AWS SDK unchanged.
 */
export async function showEvent(
  system: OutboxSystem,
  ref: EventRef,
  options: ShowOptions = {},
): Promise<EventView | undefined> {
  checkOptions('showEvent', options, OPTIONS)
  checkRef('showEvent', ref)
  const checked = checkSystem('showEvent', system)
  const { onEstimate: _, ...withoutScan } = options
  const indexed = await findRow(checked, ref, withoutScan)
  const id = indexed === undefined ? await findExpired(checked, ref, withoutScan) : eventIdOf(indexed)
  if (id === undefined) return undefined
  const handlers = await readHandlers(checked, id)
  const isDead = handlers.some(({ status }) => status === 'dead')
  const letters =
    isDead || (handlers.length === 0 && indexed === undefined) ? await findLetters(checked, { id }, options) : []
  const found = indexed ?? (await rowOfLetter(checked, letters)) ?? (await findRow(checked, ref, options))
  if (found === undefined && handlers.length === 0 && letters.length === 0) return undefined
  return {
    id,
    ...given({ row: found?.summary }),
    ...bodyOf(options, found, letters),
    handlers,
    deadLetters: letters.flatMap(({ message, queueUrl }) => messageItems(message, queueUrl)),
  }
}

async function readHandlers(system: CheckedSystem, id: string) {
  const { dynamo } = system
  const read = async (tableName: string) =>
    (await readHandlerStates({ dynamo, tableName }, id)).map((entry) => ({ ...entry, ledgerTable: tableName }))
  return (await Promise.all(ledgerTables(system).map(read))).flat()
}

/** A dead letter contains the whole event, which names its row. */
async function rowOfLetter(system: CheckedSystem, letters: readonly Letter[]): Promise<FoundRow | undefined> {
  const decoded = readContent(letters[0]?.message.Body ?? '')
  return decoded.ok ? readRow(system, eventRowKey(decoded.event)) : undefined
}

function bodyOf(
  { data }: ShowOptions,
  found: FoundRow | undefined,
  letters: readonly Letter[],
): { readonly body?: string } {
  const body = found?.body ?? letters[0]?.message.Body
  return data && body !== undefined ? { body } : {}
}
