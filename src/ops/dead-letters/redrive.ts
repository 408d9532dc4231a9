import type { Message } from '@aws-sdk/client-sqs'
import { checkOptions, HANDLER, invalidSetting, isText } from '../../options.ts'
import { eachAtOnce } from '../../pool.ts'
import { recordAct } from '../dynamo-ledger-rows.ts'
import { discardDeadRow, type RowChange, redriveDeadRow } from '../dynamo-row-changes.ts'
import { type HistoryEntry, historyEntry, type OperatorAction, type RowSummary } from '../inspect/row-summary.ts'
import { type DeadLetterQueue, remove } from '../sqs-queues.ts'
import { type CheckedSystem, checkSystem, deadLetterQueues, ledgerTables, type OutboxSystem } from '../system.ts'
import {
  type DeadItem,
  eachDeadRow,
  failureKind,
  messageItems,
  type ProgressOptions,
  rowItem,
} from './list-dead-letters.ts'
import { readDeadLetter } from './read-copy.ts'
import { createMover, createReturns, walkDeadLetters } from './walk-queue.ts'

/**
 * Sends the selected dead letters again. Only handlers that have not finished run again.
 *
 * You can stop it at any time, run it again for the rest, and run it twice at the same time. A message is deleted from
 * the dead-letter queue only after its queue has accepted it. Events that fail again during the redrive stay dead
 * letters.
 *
 * Throws `INVALID_SETTING`, and errors of the AWS SDK unchanged. What was sent before the error stays sent.
 */
export async function redrive(system: OutboxSystem, options: RedriveOptions & RenameOptions): Promise<RedriveSummary> {
  const { as, ...others } = options
  const checked = checkAct('redrive', system, others)
  const onMessages = createMover(as === undefined ? undefined : { from: renamedHandler(options), to: as })
  return actOnDeadLetters(checked, options, { onMessages, onRow: redriveDeadRow })
}

type RenameOptions = {
  /** The new name of `select.handler`, if that handler was renamed: `consumer/handler`. */
  readonly as?: string
}

function renamedHandler({ as = '', select: { handler = '' } }: RedriveOptions & RenameOptions): string {
  if (!HANDLER.test(as)) throw invalidSetting('as', 'must be the new name of a handler, as "consumer/handler"')
  if (HANDLER.test(handler)) return handler
  throw invalidSetting('select.handler', 'must be the old name of the handler, as "consumer/handler", if you set `as`')
}

/**
 * Gives up the selected dead letters, for a `reason` that is recorded. Messages are deleted from the dead-letter queue.
 * Rows are marked as relayed without being sent, and expire like relayed rows. You can stop it at any time and run it
 * again. Throws `INVALID_SETTING`, and errors of the AWS SDK unchanged.
 */
export async function discard(system: OutboxSystem, options: RedriveOptions): Promise<RedriveSummary> {
  const checked = checkAct('discard', system, options)
  if (options.reason === undefined) throw invalidSetting('reason', 'must be set: say why you discard these events')
  return actOnDeadLetters(checked, options, { onMessages: remove, onRow: discardDeadRow })
}

/**
 * `planned`: a dry run selected it. `kept`: it was selected and has not moved, because its queue refused it, somebody
 * else changed it, or an earlier event of its group was kept. You can try again.
 */
export type RedriveOutcome = DeadItem & { readonly outcome: 'done' | 'kept' | 'planned' }

export type RedriveOptions = ProgressOptions & {
  /** Which dead letters. */
  readonly select: Selection
  /** Who does this. Recorded in the row, or in the ledger. 1–64 printable ASCII characters. */
  readonly by: string
  /** Why. Recorded too. 1–128 bytes. */
  readonly reason?: string
  /** Reports what would be done, and changes nothing. Default: false. */
  readonly dryRun?: boolean
  /** Called for each selected dead letter, as soon as its outcome is known. */
  readonly onOutcome?: (outcome: RedriveOutcome) => void
}

/** The numbers of messages and rows. A message that names several handlers counts once. */
export type RedriveSummary = {
  readonly done: number
  readonly kept: number
  readonly planned: number
  /** Read, but not selected. */
  readonly left: number
  /** Messages that SQS did not show, because ten older ones of their group stayed in the queue. */
  readonly hidden: number
}

type Act = {
  /** Returns the messages that were deleted from the dead-letter queue. */
  readonly onMessages: (queue: DeadLetterQueue, messages: readonly Message[]) => Promise<readonly Message[]>
  readonly onRow: (system: CheckedSystem, row: RowSummary, entry: HistoryEntry) => Promise<RowChange>
}

const GROUPS_AT_ONCE = 8

/** Acts on each selected dead letter: first on messages, then on rows, and in the order of each group. */
async function actOnDeadLetters(
  { system, entry }: CheckedAct,
  options: RedriveOptions,
  act: Act,
): Promise<RedriveSummary> {
  const tally = createTally(options)
  // Does not read the queues without need, because that hides their messages from others.
  const queues = selectsRowsOnly(options.select) ? [] : deadLetterQueues(system)
  for (const queue of queues) {
    const returns = createReturns()
    const visit = async (fresh: readonly Message[]): Promise<readonly Message[]> => {
      const isChosen = (message: Message): boolean =>
        !returns.has(message) && itemsOf(queue, message).some((item) => isSelected(options.select, item))
      const chosen = fresh.filter(isChosen)
      tally.leave(fresh.length - chosen.length)
      chosen.forEach(returns.add)
      if (!options.dryRun) await recordOnMessages(system, queue, { messages: chosen, entry })
      const gone = options.dryRun ? [] : await act.onMessages(queue, chosen)
      for (const message of chosen) tally.count(itemsOf(queue, message), gone.includes(message))
      return gone
    }
    tally.hide((await walkDeadLetters(queue, visit, options.signal)).hidden)
  }
  const doGroup = async (rows: readonly RowSummary[]): Promise<void> => {
    for (const row of rows) {
      if (options.signal?.aborted) return
      tally.count([rowItem(row)], !options.dryRun && (await act.onRow(system, row, entry)) === 'written')
    }
  }
  const visitRows = async (rows: readonly RowSummary[]): Promise<void> => {
    const chosen = rows.filter((row) => isSelected(options.select, rowItem(row)))
    tally.leave(rows.length - chosen.length)
    await eachAtOnce(Map.groupBy(chosen, ({ pk }) => pk).values(), GROUPS_AT_ONCE, doGroup)
  }
  await eachDeadRow(system, visitRows, options.signal)
  return tally.summary()
}

function itemsOf({ deadLetterQueueUrl }: DeadLetterQueue, message: Message): readonly DeadItem[] {
  return messageItems(message, deadLetterQueueUrl)
}

function createTally({ select, dryRun, onOutcome, onProgress }: RedriveOptions) {
  const counts = { done: 0, kept: 0, planned: 0 }
  let left = 0
  let hidden = 0
  const seen = (): void => onProgress?.(counts.done + counts.kept + counts.planned + left)
  return {
    hide: (more: number): void => {
      hidden += more
    },
    leave: (more: number): void => {
      left += more
      seen()
    },
    count: (items: readonly DeadItem[], isDone: boolean): void => {
      const outcome = dryRun ? 'planned' : isDone ? 'done' : 'kept'
      counts[outcome] += 1
      for (const item of items) if (isSelected(select, item)) onOutcome?.({ ...item, outcome })
      seen()
    },
    summary: (): RedriveSummary => ({ ...counts, left, hidden }),
  }
}

const OPTIONS = {
  select: true,
  by: true,
  reason: true,
  dryRun: true,
  onOutcome: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof RedriveOptions, true>

/** `entry` records the act. */
type CheckedAct = { readonly system: CheckedSystem; readonly entry: HistoryEntry }

/** Throws `INVALID_SETTING` for wrong options, before anything is done. */
function checkAct(action: OperatorAction, system: OutboxSystem, options: RedriveOptions): CheckedAct {
  const checked = checkSystem(action, system)
  checkOptions(action, options, OPTIONS)
  checkSelection(`${action}.select`, options.select)
  const { by, reason } = options
  return { system: checked, entry: historyEntry(action, { by, reason, at: checked.clock.now() }) }
}

/** Selects the dead letters that match all of these. Set at least one. */
export type Selection = {
  /** Whole event ids. */
  readonly ids?: readonly string[]
  /** `consumer/handler`. For dead rows: `relay` or `worker`. For messages that SQS moved: `sqs`. */
  readonly handler?: string
  /** A part of `failure` in the groups of `listDeadLetters`. */
  readonly failure?: string
  /** Selects every dead letter. */
  readonly all?: true
}

const SELECTION = { ids: true, handler: true, failure: true, all: true } satisfies Record<keyof Selection, true>

/** Throws `INVALID_SETTING` for an empty selection, so that an empty variable does not select everything. */
function checkSelection(owner: string, selection: Selection): void {
  checkOptions(owner, selection, SELECTION)
  const { ids, handler, failure, all } = selection
  if (ids !== undefined && !(Array.isArray(ids) && ids.length > 0 && ids.every(isText)))
    throw invalidSetting(`${owner}.ids`, 'must be a list with at least one event id')
  if (handler !== undefined && !isText(handler))
    throw invalidSetting(`${owner}.handler`, 'must be the name of a handler, as "consumer/handler"')
  if (failure !== undefined && !isText(failure))
    throw invalidSetting(`${owner}.failure`, 'must be a part of the failure text')
  if (all !== undefined && all !== true) throw invalidSetting(`${owner}.all`, 'must be true, or left out')
  if (ids === undefined && handler === undefined && failure === undefined && all === undefined)
    throw invalidSetting(owner, 'must have ids, a handler, a failure, or all: true')
}

function isSelected({ ids, handler, failure }: Selection, item: DeadItem): boolean {
  if (ids !== undefined && !ids.includes(item.id)) return false
  if (handler !== undefined && item.handler !== handler) return false
  return failure === undefined || failureKind(item.reason).includes(failure)
}

/** Messages never name `relay` or `worker`. */
function selectsRowsOnly({ handler }: Selection): boolean {
  return handler === 'relay' || handler === 'worker'
}

/**
 * Records an act in the ledger row of each handler that a message names. For a message that SQS moved, nothing is
 * recorded, because it names no handler.
 */
async function recordOnMessages(
  system: CheckedSystem,
  { deadLetterQueueUrl }: DeadLetterQueue,
  { messages, entry }: { readonly messages: readonly Message[]; readonly entry: HistoryEntry },
): Promise<void> {
  const { dynamo } = system
  const keys = messages.flatMap((message) => {
    const { id, handlers } = readDeadLetter(message)
    return handlers.map((name) => ({ id, name }))
  })
  const tables = ledgerTables(system, deadLetterQueueUrl)
  await Promise.all(tables.flatMap((tableName) => keys.map((key) => recordAct({ dynamo, tableName }, key, entry))))
}
