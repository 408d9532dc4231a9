import type { Message } from '@aws-sdk/client-sqs'
import { RERUN_ATTRIBUTE } from '../../event/codec.ts'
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
 * One message releases a whole hold. So a parked event *follows* without any request, if an earlier message of this
 * command has gone to its hold and consumer. If that message turns out not to be sent, the first follower is sent
 * instead. With a new name, each parked event has to be moved, and none follows.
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
 * - `left`: left out, because the dead letter has changed since it was listed.
 * - `spared`: left out by `discard`, because the event may still succeed, for example if it is being retried.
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
  /** The keys (`releaseKey`) of the holds that a message of this command releases. */
  readonly released: Set<string>
}

/** `prepared` is undefined for a follower. */
type Plan = { readonly letter: DeadLetter; readonly prepared: Prepared | undefined }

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
    released: new Set(),
  }
  return (targets) => redriveBatch(redrive, targets)
}

/** After a handler has moved to a namesake, each consumer releases only its own part of a hold. */
function releaseKey(redrive: Redrive, letter: DeadLetter): string | undefined {
  const { ledger, hold } = letter
  if (hold === undefined || redrive.as !== undefined) return undefined
  return `${ledger.tableName} ${hold} ${receiverFor(redrive, letter)?.queueUrl}`
}

function followersAmong(redrive: Redrive, targets: readonly LetterTarget[]): ReadonlySet<DeadLetter> {
  const followers = new Set<DeadLetter>()
  const inBatch = new Set<string>()
  for (const { letter } of targets) {
    const key = releaseKey(redrive, letter)
    if (key === undefined) continue
    if (letter.item.state === 'parked' && (redrive.released.has(key) || inBatch.has(key))) followers.add(letter)
    inBatch.add(key)
  }
  return followers
}

/**
 * A message without its round is no redrive to the consumer, which may then not look at the hold. One whose row is
 * closed after the send can arrive while that row still blocks the hold.
 */
function releasesHold({ message, complete }: ReadyToSend): boolean {
  return complete === undefined && message.MessageAttributes?.[RERUN_ATTRIBUTE] !== undefined
}

async function redriveBatch(redrive: Redrive, targets: readonly LetterTarget[]): Promise<readonly Resolution[]> {
  const followers = followersAmong(redrive, targets)

  // Step 1. Wait for all of them even if one fails, because the others' records must then be undone.
  const settled = await Promise.allSettled(
    targets.map(async ({ letter, copy }) => ({
      letter,
      prepared: followers.has(letter) ? undefined : await prepareRedrive(redrive, letter, copy),
    })),
  )
  const plans = settled.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  const ready = plans.flatMap(({ prepared }) => (isReady(prepared) ? [prepared] : []))
  const failed = settled.find((one) => one.status === 'rejected')
  if (failed !== undefined) return undoAndThrow(ready, failed.reason)

  // Step 2.
  const heldBack = findHeldBack(redrive, plans)
  const toSend = plans.filter(({ letter }) => !heldBack.has(letter))
  const maybeAccepted: Message[] = []
  const accepted = await sendAll(redrive, toSend, maybeAccepted).catch((error: unknown) => {
    const unsent = ready.filter(({ message }) => !maybeAccepted.includes(message))
    return undoAndThrow(unsent, error)
  })

  // Step 3.
  for (const { message, complete, undo } of ready) {
    if (accepted.includes(message)) await complete?.()
    else await undo?.()
  }

  const resolutions = new Map<DeadLetter, Resolution>()
  for (const { letter, prepared } of plans) {
    const resolution = resolutionOf(redrive, { letter, prepared }, { heldBack, accepted })
    if (resolution !== undefined) resolutions.set(letter, resolution)
  }

  // The first of these has no message to follow, so each round resolves at least one.
  const open = targets.filter(({ letter }) => !resolutions.has(letter))
  const late = open.length === 0 ? [] : await redriveBatch(redrive, open)
  return targets.map((target) => resolutions.get(target.letter) ?? late[open.indexOf(target)] ?? REFUSED)
}

const isReady = (prepared: Prepared | undefined): prepared is ReadyToSend =>
  prepared !== undefined && 'message' in prepared

/** Returns the events that must not pass a kept one, and adds the kept ones to `stuckGroups`. */
function findHeldBack({ stuckGroups }: Redrive, plans: readonly Plan[]): ReadonlySet<DeadLetter> {
  const heldBack = new Set<DeadLetter>()
  for (const { letter, prepared } of plans) {
    if (!isReady(prepared) && prepared?.outcome === 'kept') stuckGroups.add(letter)
    if (stuckGroups.has(letter)) heldBack.add(letter)
  }
  return heldBack
}

/**
 * Call this in the order of the batch, because it changes `released`. Returns undefined for a follower
 * whose hold no message releases.
 */
function resolutionOf(
  redrive: Redrive,
  { letter, prepared }: Plan,
  { heldBack, accepted }: { readonly heldBack: ReadonlySet<DeadLetter>; readonly accepted: readonly Message[] },
): Resolution | undefined {
  const key = releaseKey(redrive, letter)
  if (prepared === undefined) {
    if (heldBack.has(letter)) return REFUSED
    return redrive.released.has(key ?? '') ? { outcome: 'done' } : undefined
  }
  if (!isReady(prepared)) return prepared

  const isAccepted = accepted.includes(prepared.message)
  if (key !== undefined && isAccepted && releasesHold(prepared)) redrive.released.add(key)
  // An earlier message may have stopped at this event, so the later ones cannot follow that one.
  else if (key !== undefined) redrive.released.delete(key)
  return isAccepted ? { outcome: 'done' } : REFUSED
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
  const { system, sendInOrder } = redrive
  const toSend = plans.flatMap(({ letter, prepared }) =>
    isReady(prepared) ? { letter, message: prepared.message } : [],
  )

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
