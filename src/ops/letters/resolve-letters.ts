import type { Message } from '@aws-sdk/client-sqs'
import { isOutboxError } from '../../base/errors.ts'
import { RERUN_ATTRIBUTE, type Rerun } from '../../event/codec.ts'
import {
  deleteStaleLetter,
  type Mark,
  markRedriven,
  moveCursor,
  moveLedgerEntry,
  recordOperatorAction,
  reopen,
} from '../../ledger/change-ledger-entry.ts'
import { type LedgerEntry, readEvent, readLedgerEntry } from '../../ledger/ledger-entries.ts'
import { isDone, isGivenUp, nextRound, stateOf } from '../../ledger/state.ts'
import type { HistoryEntry } from '../row-summary.ts'
import type { CheckedSystem } from '../system.ts'
import type { Copy } from './classify-copy.ts'
import { rememberBody } from './each-copy.ts'
import { hasCursor, whyCannotResumePages } from './paged-letters.ts'
import { createOrderedSend, messageFromDlqCopy, messageFromLetter } from './send-again.ts'
import { copyId, type DeadLetter } from './stored-letters.ts'

/** A selected dead letter. `copy`: only if there is no stored letter. */
export type Target = { readonly letter: DeadLetter; readonly copy?: Copy }

/**
 * `left`: it has changed since it was listed, and is no longer what was selected. `spared`: it matches the selection, but
 * `discard` does not take it in its state.
 */
export type Resolution = { readonly outcome: 'done' | 'kept' | 'left' | 'spared' | 'planned'; readonly note?: string }

/** Acts on up to ten dead letters, those of a group in order. */
export type Resolve = (targets: readonly Target[]) => Promise<readonly Resolution[]>

type Prepared = {
  readonly message: Message
  /** What follows once SQS has the message. */
  readonly sent?: () => Promise<void>
  /** What follows if SQS has refused it, or it was not sent because of an earlier one. */
  readonly unsent?: () => Promise<unknown>
}

/** The round of a message to the handler's new name, and the mark if the event is a dead letter there too. */
type Renamed = Pick<Rerun, 'round'> & { readonly mark?: Mark }

type Plan = { readonly letter: DeadLetter; readonly plan: Prepared | Resolution }

export const REFUSED: Resolution = {
  outcome: 'kept',
  note: 'the queue did not accept it, or an earlier event of its group',
}

/** `as`: the new name of the handler. */
export function createRedrive(system: CheckedSystem, act: HistoryEntry, as: string | undefined): Resolve {
  const sendInOrder = createOrderedSend()
  /** Groups in which an event could not be sent. Their later events must not overtake it. */
  const stuck = new Set<string>()

  /** The handler may know the event under its new name already, from a replay. Then it must not finish it again. */
  const renamed = async ({ ledger, id }: DeadLetter, name: string): Promise<Renamed> => {
    const known = await readLedgerEntry(ledger, { id, name })
    if (known?.row === undefined) return { round: 0 }
    // The event was moved away from this name before, and now comes back.
    if (stateOf(known.row) === 'moved') return { round: known.row.round + 1 }
    return { round: nextRound(known.row), ...(isGivenUp(known.row) && { mark: await markRedriven(known, act) }) }
  }

  /** The old row is closed only once SQS has the message. Otherwise a crash in between would lose the event. */
  const moving = async (message: Message, found: LedgerEntry, keepsLetter: boolean): Promise<Prepared> => {
    await recordOperatorAction(found, act)
    return { message, sent: () => moveLedgerEntry(found, act, { movedTo: as, keepsLetter }) }
  }

  /** Undefined if the message may be sent, and then goes on from its cursor. */
  const keepCursor = async (found: LedgerEntry, copy?: Copy): Promise<Resolution | undefined> => {
    const note = whyCannotResumePages(found, copy, as)
    if (note !== undefined) return { outcome: 'kept', note }
    return as === undefined || !hasCursor(found) || (await moveCursor(found, as)) ? undefined : { outcome: 'left' }
  }

  const prepareCopy = async (letter: DeadLetter, copy: Copy): Promise<Prepared | Resolution> => {
    const { message, ledgerEntries, items } = copy
    const named = ledgerEntries.filter(({ name }) => items.some(({ handler }) => handler === name))
    const moved = as === undefined ? undefined : named.find(({ name }) => name === letter.name)
    const [note] = ledgerEntries.flatMap((one) => whyCannotResumePages(one, copy, undefined) ?? [])
    const refusal: Resolution | undefined =
      note === undefined ? moved && (await keepCursor(moved, copy)) : { outcome: 'kept', note }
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

  const prepareStored = async (listed: DeadLetter): Promise<Prepared | Resolution> => {
    const { id, name, ledger, consumer } = listed
    const { ledgerEntries, forgotten } = await readEvent(ledger, id)
    const found = ledgerEntries.find((one) => one.name === name)
    const row = found?.row
    rememberBody(listed, found)
    if (found !== undefined && isDone(row)) {
      await deleteStaleLetter(found)
      // A parked event runs as soon as the one before it is redriven.
      return { outcome: stateOf(row) === 'handled' ? 'done' : 'left' }
    }
    if (forgotten) return { outcome: 'kept', note: 'the event was to be forgotten: run `forget` again' }
    const letter = found?.letter()
    const hasEnded = row !== undefined && isGivenUp(row)
    const diedSince = hasEnded && (listed.item.state !== 'dead' || row.round !== listed.round)
    if (found === undefined || letter === undefined || diedSince) return { outcome: 'left' }
    const refusal = await keepCursor(found)
    if (refusal !== undefined) return refusal

    // Without a row, the round must be later than that of any copy, and the same for each redrive.
    const round = row === undefined ? (found.since ?? 0) : nextRound(row)
    const to: Renamed = as === undefined ? { round } : await renamed(listed, as)
    const rerun = { round: to.round, handlers: [as ?? name], attempts: row?.attempts ?? 0, id }
    const hasOwnId = !id.includes(letter.messageId)
    // SQS must not drop it as a duplicate if an earlier message is gone: purged, or in a hold deleted without a run.
    const isLikeCopy = row !== undefined && row.hold === undefined && as === undefined && !listed.item.redriven
    const deduplicationId = isLikeCopy ? copyId({ ...row, round: round - 1 }) : system.clock.id()
    const message = messageFromLetter(letter, rerun, consumer?.queueUrl ?? '', deduplicationId)
    if (as !== undefined || !hasOwnId)
      return { ...(await moving(message, found, hasOwnId)), ...(to.mark && { unsent: to.mark.undo }) }
    if (hasEnded && message.MessageAttributes?.[RERUN_ATTRIBUTE] === undefined) {
      await recordOperatorAction(found, act)
      return (await reopen(ledger, row))
        ? { message }
        : { outcome: 'kept', note: 'another process has changed the dead letter meanwhile' }
    }
    const { last, undo } = await markRedriven(found, act)
    if (isDone(last?.row)) return { outcome: stateOf(last?.row) === 'handled' ? 'done' : 'left' }
    const hasDiedAgain = last?.row !== undefined && isGivenUp(last.row) && last.row.round >= round
    return hasDiedAgain ? { outcome: 'left' } : { message, unsent: undo }
  }

  /** Returns the messages that SQS has accepted. */
  const sendAll = async (plans: readonly Plan[], mayHave: Message[]): Promise<readonly Message[]> => {
    const ready = plans.flatMap(({ letter, plan }) => {
      const group = `${letter.name} ${letter.groupHash}`
      if ('outcome' in plan && plan.outcome === 'kept') stuck.add(group)
      return 'message' in plan && !stuck.has(group) ? [{ ...plan, consumer: letter.consumer }] : []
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
    /** What was certainly not sent must not be listed as redriven. The first error says more than a later one. */
    const giveUp = async (error: unknown): Promise<never> => {
      await Promise.allSettled(
        plans.map(({ plan }) => 'message' in plan && !mayHave.includes(plan.message) && plan.unsent?.()),
      )
      throw error
    }
    const accepted = await (failed ? giveUp(failed.reason) : sendAll(plans, mayHave).catch(giveUp))
    for (const { plan } of plans)
      if ('message' in plan) await (accepted.includes(plan.message) ? plan.sent : plan.unsent)?.()
    return plans.map(({ plan }) =>
      'outcome' in plan ? plan : accepted.includes(plan.message) ? { outcome: 'done' } : REFUSED,
    )
  }
}

function keepDamaged(error: unknown): Resolution {
  if (!isOutboxError(error, 'UNAVAILABLE')) throw error
  return { outcome: 'kept', note: error.message }
}
