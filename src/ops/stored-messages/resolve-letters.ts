import type { Message } from '@aws-sdk/client-sqs'
import { isOutboxError } from '../../base/errors.ts'
import { RERUN_ATTRIBUTE, type Rerun } from '../../event/codec.ts'
import { isDone, isGivenUp, nextRound, stateOf, wasHandled } from '../../ledger/format/state.ts'
import {
  deleteStaleLetter,
  markRedriven,
  moveCursor,
  moveFinished,
  moveLedgerEntry,
  type RedriveMark,
  recordOperatorAction,
  reopenDeadLetter,
} from '../../ledger/operations/change-ledger-entry.ts'
import { type LedgerEntry, readEvent, readLedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { HistoryEntry } from '../row-summary.ts'
import type { CheckedSystem, ConsumerResources } from '../system.ts'
import { receiverOf } from '../wiring/namesakes.ts'
import type { DlqCopy } from './classify-copy.ts'
import { rememberBody } from './match-copy.ts'
import { hasCursor, whyCannotResumePages } from './paged-letters.ts'
import { attributeWarnings, createOrderedSend, messageFromDlqCopy, messageFromLetter } from './send-again.ts'
import { copyId, type DeadLetter } from './stored-letters.ts'

/**
 * A dead letter to redrive or discard. `copy` is its DLQ message, and is set only if the ledger does not store the
 * message.
 */
export type LetterTarget = { readonly letter: DeadLetter; readonly copy?: DlqCopy }

/**
 * The outcome of redriving or discarding one dead letter:
 * - `done`: it succeeded.
 * - `kept`: it failed, and `note` says why.
 * - `left`: skipped, because the dead letter has changed since it was listed.
 * - `spared`: skipped by `discard`, because the event may still succeed, for example if it is being retried.
 * - `planned`: nothing was done, because this is a dry run.
 */
export type Resolution = { readonly outcome: 'done' | 'kept' | 'left' | 'spared' | 'planned'; readonly note?: string }

/** Redrives or discards up to ten dead letters, in order within each group. */
export type ResolveLetters = (targets: readonly LetterTarget[]) => Promise<readonly Resolution[]>

type PreparedMessage = {
  readonly message: Message
  /** Called after SQS has accepted the message. */
  readonly sent?: () => Promise<void>
  /** Called if SQS rejected the message, or if it was held back because an earlier message failed. */
  readonly unsent?: () => Promise<unknown>
}

/**
 * How `redrive --as` sends an event to the handler's new name. If the event is a dead letter under the new name too,
 * that ledger row has been marked as redriven, and `mark` can undo that.
 */
type RenamePlan = Pick<Rerun, 'round'> & { readonly mark?: RedriveMark }

type Plan = { readonly letter: DeadLetter; readonly plan: PreparedMessage | Resolution }

export const REFUSED: Resolution = {
  outcome: 'kept',
  note: 'the queue did not accept it, or an earlier event of its group was kept',
}

/**
 * Creates the function that redrives dead letters. `as` is the handler's new name, if it was renamed. It adds to
 * `warnings` if a message loses an attribute.
 */
export function createRedrive(
  system: CheckedSystem,
  act: HistoryEntry,
  as: string | undefined,
  warnings?: Set<string>,
): ResolveLetters {
  const sendInOrder = createOrderedSend()
  /** Groups in which an event could not be sent. Their later events must not overtake it. */
  const stuck = new Set<string>()
  const receiverFor = ({ consumer, name, item }: DeadLetter): ConsumerResources | undefined =>
    consumer && receiverOf(system.consumers, consumer, as ?? name, item.type)

  /**
   * Chooses the round for a message to the handler's new name. A higher round makes a handler run the event again. A
   * replay may already have run the event under the new name, so the round is based on that name's ledger row, if there
   * is one.
   */
  const renamed = async ({ ledger, id }: DeadLetter, name: string): Promise<RenamePlan> => {
    const known = await readLedgerEntry(ledger, { id, name })
    if (known?.row === undefined) return { round: 0 }
    // An earlier `redrive --as` moved the event away from this handler name, and it is now being moved back. Increment
    // the round, or the consumer would drop the message as a duplicate.
    if (stateOf(known.row) === 'moved') return { round: known.row.round + 1 }
    return { round: nextRound(known.row), ...(isGivenUp(known.row) && { mark: await markRedriven(known, act) }) }
  }

  /**
   * Prepares a redrive that moves the event to a different ledger row, for example because the handler was renamed. The
   * old row is marked as moved only after SQS has accepted the message. If it were marked first, a crash before the
   * send would lose the event.
   */
  const moving = async (message: Message, found: LedgerEntry, keepsLetter: boolean): Promise<PreparedMessage> => {
    await recordOperatorAction(found, act)
    return { message, sent: () => moveLedgerEntry(found, act, { movedTo: as, keepsLetter }) }
  }

  /**
   * If the handler works in pages, makes sure that it can resume from its saved cursor. For a renamed handler, this
   * copies the cursor to the new name, and whether the event was finished before. Returns undefined if the message may
   * be sent, or else the outcome to report.
   */
  const keepProgress = async (found: LedgerEntry, copy?: DlqCopy): Promise<Resolution | undefined> => {
    const note = whyCannotResumePages(found, copy, as)
    if (note !== undefined) return { outcome: 'kept', note }
    if (as === undefined || isDone(found.row)) return undefined
    if (hasCursor(found) && !(await moveCursor(found, as))) return { outcome: 'left' }
    if (wasHandled(found.row) && !(await moveFinished(found, as))) return { outcome: 'left' }
    return undefined
  }

  const prepareCopy = async (letter: DeadLetter, copy: DlqCopy): Promise<PreparedMessage | Resolution> => {
    const { message, ledgerEntries, items } = copy
    const named = ledgerEntries.filter(({ name }) => items.some(({ handler }) => handler === name))
    const moved = as === undefined ? undefined : named.find(({ name }) => name === letter.name)

    const [note] = ledgerEntries.flatMap((one) => whyCannotResumePages(one, copy, undefined) ?? [])
    if (note !== undefined) return { outcome: 'kept', note }
    const refusal = moved && (await keepProgress(moved, copy))
    if (refusal !== undefined) return refusal

    const marks = await Promise.all(named.filter((one) => one !== moved).map((one) => markRedriven(one, act)))
    const unsent = (): Promise<unknown> => Promise.all(marks.map(({ undo }) => undo()))
    if (as === undefined) return { message: messageFromDlqCopy(message), unsent }

    const handlers = items.map(({ handler }) => (handler === letter.name ? as : handler))
    const to = moved && (await renamed(letter, as))
    if (to?.mark !== undefined) marks.push(to.mark)
    const again = messageFromDlqCopy(message, { ...(to && { round: to.round }), handlers })
    return { message: again, unsent, ...(moved && (await moving(again, moved, false))) }
  }

  const prepareStored = async (listed: DeadLetter): Promise<PreparedMessage | Resolution> => {
    const { id, name, ledger } = listed
    const { ledgerEntries, forgotten } = await readEvent(ledger, id)
    const found = ledgerEntries.find((one) => one.name === name)
    const row = found?.row
    rememberBody(listed, found)

    if (found !== undefined && isDone(row)) {
      await deleteStaleLetter(found)
      // Count an already handled event as a success. An event that was waiting behind a dead letter runs automatically
      // once that dead letter is handled, possibly before this command gets to it.
      return { outcome: stateOf(row) === 'handled' ? 'done' : 'left' }
    }
    if (forgotten) return { outcome: 'kept', note: 'the event was to be forgotten: run `forget` again' }

    const letter = found?.letter()
    const hasEnded = row !== undefined && isGivenUp(row)
    const diedSince = hasEnded && (listed.item.state !== 'dead' || row.round !== listed.round)
    if (found === undefined || letter === undefined || diedSince) return { outcome: 'left' }

    const refusal = await keepProgress(found)
    if (refusal !== undefined) return refusal

    // The round normally comes from the ledger row. If that row is gone, use the time at which the message was saved in
    // the ledger. A timestamp is higher than the round of any earlier message, and stays the same if the command is
    // repeated.
    const round = row === undefined ? (found.since ?? 0) : nextRound(row)
    const to: RenamePlan = as === undefined ? { round } : await renamed(listed, as)
    const rerun = { round: to.round, handlers: [as ?? name], attempts: row?.attempts ?? 0, id }
    const hasOwnId = !id.includes(letter.messageId)

    // Choose the SQS deduplication id. A first redrive reuses the id of the DLQ message. If someone also redrives that
    // message, SQS then delivers only one of the two.
    //
    // Use a new id for a repeated redrive, a renamed handler, or an event in a blocked group. In those cases an earlier
    // message with the same id may have been sent without being run, and SQS would drop this one as its duplicate.
    const isLikeCopy = row !== undefined && row.hold === undefined && as === undefined && !listed.item.redriven
    const deduplicationId = isLikeCopy ? copyId({ ...row, round: round - 1 }) : system.clock.id()
    const message = messageFromLetter(letter, rerun, receiverFor(listed)?.queueUrl ?? '', deduplicationId)
    for (const warning of attributeWarnings(letter, message)) warnings?.add(warning)

    if (as !== undefined || !hasOwnId)
      return { ...(await moving(message, found, hasOwnId)), ...(to.mark && { unsent: to.mark.undo }) }
    if (hasEnded && message.MessageAttributes?.[RERUN_ATTRIBUTE] === undefined) {
      await recordOperatorAction(found, act)
      return (await reopenDeadLetter(ledger, row))
        ? { message }
        : { outcome: 'kept', note: 'another process has changed the dead letter meanwhile' }
    }

    const { last, undo } = await markRedriven(found, act)
    if (isDone(last?.row)) return { outcome: stateOf(last?.row) === 'handled' ? 'done' : 'left' }
    const hasDiedAgain = last?.row !== undefined && isGivenUp(last.row) && last.row.round >= round
    return hasDiedAgain ? { outcome: 'left' } : { message, unsent: undo }
  }

  /** Sends the prepared messages to their consumers' queues, and returns those that SQS accepted. */
  const sendAll = async (plans: readonly Plan[], mayHave: Message[]): Promise<readonly Message[]> => {
    const ready = plans.flatMap(({ letter, plan }) => {
      const group = `${letter.name} ${letter.groupHash}`
      if ('outcome' in plan && plan.outcome === 'kept') stuck.add(group)
      return 'message' in plan && !stuck.has(group) ? [{ ...plan, consumer: receiverFor(letter) }] : []
    })

    const accepted: Message[] = []
    for (const [consumer, some] of Map.groupBy(ready, (one) => one.consumer)) {
      const messages = some.map(({ message }) => message)
      if (consumer !== undefined)
        accepted.push(...(await sendInOrder({ ...consumer, client: system.sqs }, messages, mayHave)))
    }
    return accepted
  }

  return async (targets) => {
    const settled = await Promise.allSettled(
      targets.map(async ({ letter, copy }) => ({
        letter,
        plan: await (copy === undefined ? prepareStored(letter).catch(keepDamaged) : prepareCopy(letter, copy)),
      })),
    )
    const plans = settled.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
    const failed = settled.find((one) => one.status === 'rejected')

    const mayHave: Message[] = []
    /**
     * Handles an error in the middle of a redrive. Dead letters are marked as redriven before they are sent, so this
     * removes the mark from those that were definitely not sent, and then rethrows. Errors during that cleanup are
     * ignored, so that they do not mask the original error.
     */
    const giveUp = async (error: unknown): Promise<never> => {
      await Promise.allSettled(
        plans.map(({ plan }) => 'message' in plan && !mayHave.includes(plan.message) && plan.unsent?.()),
      )
      throw error
    }

    const accepted = await (failed ? giveUp(failed.reason) : sendAll(plans, mayHave).catch(giveUp))
    for (const { plan } of plans) {
      if (!('message' in plan)) continue
      const recordOutcome = accepted.includes(plan.message) ? plan.sent : plan.unsent
      await recordOutcome?.()
    }

    return plans.map(({ plan }): Resolution => {
      if ('outcome' in plan) return plan
      return accepted.includes(plan.message) ? { outcome: 'done' } : REFUSED
    })
  }
}

function keepDamaged(error: unknown): Resolution {
  if (!isOutboxError(error, 'UNAVAILABLE')) throw error
  return { outcome: 'kept', note: error.message }
}
