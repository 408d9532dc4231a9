import type { Message } from '@aws-sdk/client-sqs'
import type { HistoryEntry } from '../row-summary.ts'
import type { CheckedSystem } from '../system.ts'
import type { DlqCopy } from './classify-copy.ts'
import {
  type Prepared,
  prepareRedrive,
  type ReadyToSend,
  type RedriveSettings,
  receiverFor,
} from './prepare-redrive.ts'
import { createOrderedSend } from './send-again.ts'
import type { DeadLetter } from './stored-letters.ts'
import { createStuckGroups, type StuckGroups } from './stuck-groups.ts'

/*
 * Redrives a batch of dead letters in three steps:
 *
 *   1. Prepare each one (`prepare-redrive.ts`). That records the redrive in the ledger and builds the message, or it
 *      finds that nothing is to be sent.
 *   2. Send the messages. Once an event is kept, the later ones of its group are held back, so that none overtakes it.
 *   3. For each message, complete the ledger's record if SQS has accepted it, and otherwise undo that record.
 *
 * If step 1 or 2 throws, the records of the prepared messages that SQS has certainly not accepted are undone.
 */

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

export const REFUSED: Resolution = {
  outcome: 'kept',
  note: 'the queue did not accept it, or an earlier event of its group was kept',
}

/** What all batches of one command share. */
type Redrive = RedriveSettings & {
  /** Holds back the rest of a group once SQS has rejected one of its messages. */
  readonly sendInOrder: ReturnType<typeof createOrderedSend>
  /** The groups in which step 1 has kept an event. */
  readonly stuckGroups: StuckGroups
}

type Plan = { readonly letter: DeadLetter; readonly prepared: Prepared }

/**
 * Creates the function that redrives dead letters. `as` is the handler's new name, if it was renamed. It adds to
 * `warnings` if a message loses an attribute, and to `sentIds` the id of each new message.
 */
export function createRedrive(
  system: CheckedSystem,
  act: HistoryEntry,
  as: string | undefined,
  warnings?: Set<string>,
  sentIds?: Set<string>,
): ResolveLetters {
  const sendInOrder = createOrderedSend(sentIds)
  const redrive: Redrive = {
    system,
    act,
    as,
    warnings,
    sendInOrder,
    stuckGroups: createStuckGroups(),
    moves: new Map(),
  }
  return (targets) => redriveBatch(redrive, targets)
}

async function redriveBatch(redrive: Redrive, targets: readonly LetterTarget[]): Promise<readonly Resolution[]> {
  // Step 1. Wait for all of them even if one fails, because the others' records must then be undone.
  const settled = await Promise.allSettled(
    targets.map(async ({ letter, copy }) => ({ letter, prepared: await prepareRedrive(redrive, letter, copy) })),
  )
  const plans = settled.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  const ready = plans.flatMap(({ prepared }) => ('message' in prepared ? [prepared] : []))
  const failed = settled.find((one) => one.status === 'rejected')
  if (failed !== undefined) return undoAndThrow(ready, failed.reason)

  // Step 2.
  const maybeAccepted: Message[] = []
  const accepted = await sendAll(redrive, plans, maybeAccepted).catch((error: unknown) => {
    const unsent = ready.filter(({ message }) => !maybeAccepted.includes(message))
    return undoAndThrow(unsent, error)
  })

  // Step 3.
  for (const { message, complete, undo } of ready) {
    if (accepted.includes(message)) await complete?.()
    else await undo?.()
  }

  return plans.map(({ prepared }): Resolution => {
    if ('outcome' in prepared) return prepared
    return accepted.includes(prepared.message) ? { outcome: 'done' } : REFUSED
  })
}

/**
 * Sends the prepared messages to their consumers' queues, and returns those that SQS accepted. In case it throws, it
 * also adds each message that SQS has or may have accepted to `maybeAccepted`.
 */
async function sendAll(
  redrive: Redrive,
  plans: readonly Plan[],
  maybeAccepted: Message[],
): Promise<readonly Message[]> {
  const { system, sendInOrder, stuckGroups } = redrive

  const toSend: { readonly letter: DeadLetter; readonly message: Message }[] = []
  for (const { letter, prepared } of plans) {
    if ('outcome' in prepared && prepared.outcome === 'kept') stuckGroups.add(letter)
    if ('message' in prepared && !stuckGroups.has(letter)) toSend.push({ letter, message: prepared.message })
  }

  const accepted: Message[] = []
  for (const [consumer, some] of Map.groupBy(toSend, ({ letter }) => receiverFor(redrive, letter))) {
    if (consumer === undefined) continue
    const messages = some.map(({ message }) => message)
    accepted.push(...(await sendInOrder({ ...consumer, client: system.sqs }, messages, maybeAccepted)))
  }
  return accepted
}

/** Errors while undoing are ignored, so that they do not mask the original error. */
async function undoAndThrow(unsent: readonly ReadyToSend[], error: unknown): Promise<never> {
  await Promise.allSettled(unsent.map(({ undo }) => undo?.()))
  throw error
}
