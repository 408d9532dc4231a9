import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { createSqsClient } from '../aws/sqs-client.ts'
import type { Clock } from '../base/clock.ts'
import { isText, omitUndefined } from '../base/members.ts'
import { checkClient, checkOptions, invalidSetting } from '../base/options.ts'
import { checkQueuePair } from '../base/queue-urls.ts'
import type { DeployedOutbox } from '../deployment/deployed-names.ts'
import type { HandlerState } from '../ledger/store/ledger-entries.ts'
import { type RedriveOutcome, type RedriveSummary, redrive } from '../ops/dead-letters/redrive.ts'
import { createRedriveTracker } from '../ops/dead-letters/redrive-tracker.ts'
import { maskValues } from '../ops/failure-kind.ts'
import { resolveIds as completeIds } from '../ops/find/resolve-ids.ts'
import type { ProgressOptions } from '../ops/progress.ts'
import { deleteFromDlq, type DeadLetterQueue as Queues } from '../ops/store/sqs-queues.ts'
import { readDeadLetter } from '../ops/stored-messages/read-copy.ts'
import { createOrderedSend, messageFromDlqCopy } from '../ops/stored-messages/send-again.ts'
import { walkDeadLetters } from '../ops/stored-messages/walk-queue.ts'
import type { RedriveOptions } from './named-options.ts'

/** @deprecated Use `RedriveOptions`. */
export type ActOptions = RedriveOptions
/** @deprecated Use `RedriveOutcome`. */
export type ActOutcome = RedriveOutcome
/** @deprecated Use `RedriveSummary`. */
export type ActSummary = RedriveSummary
/** @deprecated Use `HandlerState`. */
export type LedgerEntry = HandlerState
/** @deprecated Use `DeployedOutbox`. */
export type SystemEntry = DeployedOutbox
/** @deprecated Use `ProgressOptions`. */
export type Watch = ProgressOptions
/** @deprecated Use `DeadItem`. */
export type DeadLetter = ReturnType<typeof readDeadLetter>
/** @deprecated Use `OutboxSystem`. */
export type DeadLetterQueue = Queues
/** @deprecated Use `OutboxSystem`. */
export type OutboxTable = { readonly client: DynamoDBClient; readonly tableName: string; readonly clock?: Clock }
/** @deprecated Use `RedriveSummary`. */
export type RedriveRowResult = { readonly status: 'redriven' } | { readonly status: 'not-dead' }
/** @deprecated Use `RedriveSummary`. */
export type RedriveReport = { readonly redriven: number; readonly failed: number; readonly left: number }

/** @deprecated `listDeadLetters` groups dead letters by the kind of their failure. */
export const failureKind: typeof maskValues = maskValues
/** @deprecated Pass full event ids instead of prefixes. */
export const resolveIds: typeof completeIds = completeIds

/** @deprecated Use `redrive` with `select: { ids }`. */
export async function redriveRow(table: OutboxTable, id: string): Promise<RedriveRowResult> {
  checkOptions('redriveRow', table, { client: true, tableName: true, clock: true })
  const { client: dynamo, tableName: outboxTable = '', clock } = table
  // The SQS client is required, but it is never called because `consumers` is empty.
  const system = { dynamo, sqs: createSqsClient(), outboxTable, consumers: [], ...omitUndefined({ clock }) }
  const { done } = await redrive(system, { select: { ids: [id] }, by: 'redriveRow' })
  return { status: done > 0 ? 'redriven' : 'not-dead' }
}

/**
 * @deprecated Use `redrive`. This function does not read the ledger, so it redrives only the messages that it can
 * receive from the DLQ.
 */
export async function redriveMessages(
  queue: DeadLetterQueue,
  select: (letter: DeadLetter) => boolean,
): Promise<RedriveReport> {
  checkOptions('redriveMessages', queue, { client: true, queueUrl: true, deadLetterQueueUrl: true })
  checkClient('client', queue.client, 'SQS')
  checkQueuePair(queue)

  const report = { redriven: 0, failed: 0, left: 0 }
  const sentIds = new Set<string>()
  const returns = createRedriveTracker(sentIds)
  const send = createOrderedSend(sentIds)
  await walkDeadLetters(queue, async (messages) => {
    returns.noteReceived(messages)
    const chosen = messages.filter((message) => !returns.hasReturned(message) && select(readDeadLetter(message)))
    for (const message of chosen) returns.add(message)
    const copies = chosen.map((message) => messageFromDlqCopy(message))
    const moved = await deleteFromDlq(queue, await send(queue, copies))

    report.redriven += moved.length
    report.failed += chosen.length - moved.length
    report.left += messages.length - chosen.length
    return moved
  })
  return report
}

/** @deprecated Use `redrive` with `select: { ids, handler }`. */
export async function redriveMessage(
  queue: DeadLetterQueue,
  letter: { readonly id: string; readonly handler?: string },
): Promise<RedriveReport> {
  checkOptions('redriveMessage', letter, { id: true, handler: true })
  const { id, handler } = letter
  if (!isText(id)) throw invalidSetting('id', 'must be the id of an event')
  return redriveMessages(queue, (one) => one.id === id && (handler === undefined || one.handlers.includes(handler)))
}
