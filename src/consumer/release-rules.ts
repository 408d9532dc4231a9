import { isRedrive, type Job, planJob } from '../handler/task/jobs.ts'
import type { Bookmark } from '../ledger/dead-letters/bookmarks.ts'
import type { PlaceInHold } from '../ledger/dead-letters/find-hold.ts'
import type { HoldReader } from '../ledger/dead-letters/hold-reader.ts'
import type { LedgerRow } from '../ledger/format/ledger-row.ts'
import type { Letter } from '../ledger/format/letter.ts'
import { isDead, isRefusedReplay } from '../ledger/format/state.ts'
import { type HeldSlot, isUnfinished, type Slot } from '../ledger/store/hold-pages.ts'
import { type Message, readMessage } from './message.ts'
import type { ConsumerDependencies } from './run-job.ts'

/*
 * Parked events have no SQS message, so any message of their group runs them. What does it do at a position of the
 * hold? `decideStep` follows the first rule that applies.
 *
 *   1. It comes after a blocker, and has another event.                            stop
 *   2. The event is finished, or has left the position.                            pass
 *   3. It came through another queue, and its handler is not in this consumer.     skip, as all later events of that name
 *   4. It is a dead letter of a refused replay, or of a `'continue'` handler.       pass, and it leaves the hold
 *   5. It is any other dead letter.                                                block
 *   6. It comes after a blocker, and its handler is missing.                       skip
 *   7. Otherwise.                                                                  run
 *
 * The *blocker* is the first position that follows rule 5. Its event still runs in its other handlers. An event without
 * a ledger row counts as a dead letter. Its handler may have run, so an operator must decide.
 */

/** A parked event, ready to run in one handler. */
export type Parked = { readonly slot: HeldSlot; readonly row: LedgerRow; readonly message: Message; readonly job: Job }

export type Step =
  | { readonly status: 'pass'; readonly slot: Slot }
  | { readonly status: 'skip' | 'block'; readonly slot: HeldSlot }
  | (Parked & { readonly status: 'run' })

/** One way through a hold, from its head. It changes nothing in the ledger. */
export type Walk = {
  /** Returns the next step, or undefined at the end. */
  readonly next: () => Promise<Step | undefined>
  /** Returns the event at the next position if it can run. */
  readonly peek: () => Promise<Parked | undefined>
  readonly blocker: () => HeldSlot | undefined
  /** The bookmark that spares the next message all steps before the latest one. Undefined if none is needed. */
  readonly newBookmark: () => Bookmark | undefined
}

type WalkState = { readonly skipped: Set<string>; blocker?: HeldSlot }
type Plan = (slot: HeldSlot, row: LedgerRow) => Parked

export function beginWalk(
  dependencies: ConsumerDependencies,
  reader: HoldReader,
  inFlight: Message,
  { hold, position: ownPosition = hold.head }: PlaceInHold,
): Walk {
  const { ledger, registry } = dependencies
  const state: WalkState = { skipped: new Set() }
  let position = hold.head
  let reached = hold.head
  let stored: Bookmark | undefined

  // Planning parses the message, so a look ahead must not make the next step do it again.
  let planned: Parked | undefined
  const plan: Plan = (slot, row) => {
    if (planned?.slot !== slot) planned = planParked(dependencies, inFlight, slot, row)
    return planned
  }

  const look = async (): Promise<Step | undefined> =>
    position < hold.tail ? decideStep(await reader.at(hold, position), state, inFlight, plan) : undefined

  /** A redrive may follow a move of positions to this consumer, so it looks at all of them. */
  const followBookmark = async (): Promise<void> => {
    const bookmark = isRedrive(inFlight) ? undefined : await ledger.letters.readBookmark(hold, inFlight.queueArn)
    if (bookmark?.version !== registry.version || bookmark.position < position || bookmark.position > hold.tail) return
    stored = bookmark
    position = bookmark.position
    for (const name of bookmark.skipped) state.skipped.add(name)
  }

  const next = async (): Promise<Step | undefined> => {
    if (state.blocker === undefined) reached = position
    const step = await look()
    if (step === undefined) {
      // A replay can come between two handlers of one event. The redrive of the later one must still find it.
      const isFurtherOn = isRedrive(inFlight) && state.blocker?.key.id === inFlight.id && ownPosition > position
      if (!isFurtherOn) return undefined
      position = ownPosition
      return next()
    }

    position += 1
    if (step.status === 'block') state.blocker ??= step.slot
    if (step.status === 'skip' && state.blocker === undefined) {
      state.skipped.add(step.slot.key.name)
      if (step.slot.position === hold.head) await followBookmark()
    }
    return step
  }

  return {
    next,
    peek: () => look().then((step) => (step?.status === 'run' ? step : undefined)),
    blocker: () => state.blocker,
    newBookmark: () => {
      const isNeeded = state.skipped.size > 0 && reached !== stored?.position && reached > hold.head
      return isNeeded ? { position: reached, skipped: [...state.skipped], version: registry.version } : undefined
    },
  }
}

function decideStep(slot: Slot, { skipped, blocker }: WalkState, inFlight: Message, plan: Plan): Step | undefined {
  // Rule 1.
  if (blocker !== undefined && slot.key?.id !== blocker.key.id) return undefined
  // Rule 2.
  if (!isUnfinished(slot)) return { status: 'pass', slot }
  const { row } = slot
  if (row === undefined) return { status: 'block', slot }

  const parked = plan(slot, row)
  const hasNoHandler = parked.job.kind === 'no-handler'
  // Rule 3.
  if (hasNoHandler && (parked.message.queueArn !== inFlight.queueArn || skipped.has(row.name)))
    return { status: 'skip', slot }
  // Rule 4.
  if (isDead(row) && (parked.job.onDeadLetter === 'continue' || isRefusedReplay(row))) return { status: 'pass', slot }
  // Rule 5.
  if (isDead(row)) return { status: 'block', slot }
  // Rule 6.
  if (hasNoHandler && blocker !== undefined) return { status: 'skip', slot }
  return { status: 'run', ...parked }
}

/** Returns the parked event that this message would run first, if any. */
export async function firstToRun(walk: Walk): Promise<Parked | undefined> {
  for (let step = await walk.next(); step !== undefined; step = await walk.next())
    if (step.status === 'run') return step
  return undefined
}

/**
 * Returns a parked event's message and job. Types that share a handler name can have different options, so the job of
 * the message in flight does not apply to it.
 */
export function planParked(
  dependencies: ConsumerDependencies,
  inFlight: Message,
  slot: HeldSlot,
  row: LedgerRow,
): Parked {
  const message = parkedMessage(dependencies, inFlight, row, slot.letter())
  return { slot, row, message, job: { ...planJob(message, dependencies.registry, row.name), holds: true } }
}

/**
 * Rebuilds the `Message` of an event that was stored in the ledger to wait behind a dead letter. The event has no SQS
 * message of its own, and runs while another message of its group is in flight. SQS redelivers and expires that other
 * message, so the receive count and `sentAt` come from it.
 */
function parkedMessage({ registry }: ConsumerDependencies, inFlight: Message, row: LedgerRow, letter: Letter): Message {
  const { messageId, body, attributes: messageAttributes, queueArn: eventSourceARN } = letter
  const attributes = {
    ApproximateReceiveCount: String(inFlight.receiveCount),
    SentTimestamp: String(letter.sentAt),
    MessageGroupId: letter.groupId,
  }

  const message = readMessage(
    { messageId, receiptHandle: '', body, attributes, messageAttributes, eventSourceARN },
    registry,
  )
  return { ...message, id: row.id, round: row.round, sentAt: inFlight.sentAt }
}
