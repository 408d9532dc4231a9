import { type DlqCopy, storeCopy } from '../stored-messages/classify-copy.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import type { RemoveCopies } from '../stored-messages/each-copy.ts'
import type { LetterTarget } from '../stored-messages/resolve-letters.ts'
import { type Action, LEFT, type LetterResult, type LetterRun, resolveTargets, SPARED } from './letter-run.ts'
import type { PacedGroups } from './paced-groups.ts'
import { createRedriveTracker } from './redrive-tracker.ts'

/*
 * What does `redrive` or `discard` do with a message that it receives from the DLQ? Such a message is called a copy. To
 * resolve its dead letter means to redrive or discard it.
 *
 *   the copy's dead letter is    chosen by the selection               not chosen
 *   resolved before this run     nothing to resolve                    nothing to resolve
 *   known to this run            resolve it, if it is still pending    nothing, because it is already reported
 *   new to this run              resolve it, unless it has returned    report it as `left` or `spared`
 *
 * A dead letter is known if the ledger listed it when the run began, or if the run has met it since. A copy has
 * returned if this run has redriven its event, which has failed again. Redriving it again could loop.
 *
 * The earlier pending dead letters of a group are always resolved first. Then each copy of a resolved dead letter is
 * deleted.
 */

/** The state of one read of all DLQs. */
type Visit = {
  readonly run: LetterRun
  readonly action: Action
  /** The groups that are redriven after the read. */
  readonly paced: PacedGroups | undefined
  /** The tags of the known dead letters. */
  readonly known: Set<string>
  /** The tags of the chosen events that were parked when the run began, and have not been seen to fail. */
  readonly parked: Set<string>
  /** The copies whose events this run has taken up, so that it can recognize them if they return. */
  readonly taken: ReturnType<typeof createRedriveTracker>
  /** Whether to save the remaining messages in the ledger, if they are only in the DLQ. */
  readonly storesCopies: boolean
  /** The number of deleted copies whose dead letters were resolved before this run. */
  cleared: number
  /** The number of copies that SQS did not delete, although this run has resolved their stored dead letters. */
  undeleted: number
}

const NOT_DELETED: LetterResult = { outcome: 'kept', note: 'it could not be deleted from the dead-letter queue' }

export function startVisit(run: LetterRun, action: Action, paced: PacedGroups | undefined): Visit {
  return {
    run,
    action,
    paced,
    known: new Set(run.stored.letters.map(({ tag }) => tag)),
    parked: new Set(run.chosen.flatMap(({ tag, item }) => (item.state === 'parked' ? tag : []))),
    taken: createRedriveTracker(run.sentIds, run.as),
    storesCopies: !run.dryRun && !run.stored.isExact && run.unchecked.size === 0,
    cleared: 0,
    undeleted: 0,
  }
}

/** Resolves the dead letters of one batch of copies, and then deletes those copies. */
export async function visitCopies(visit: Visit, copies: readonly DlqCopy[], remove: RemoveCopies): Promise<void> {
  const { run, action } = visit

  visit.taken.noteReceived(copies.map(({ message }) => message))
  // Find these before any copy is added to `taken`. No copy can be the return of another one in the same batch.
  const hasReturned = (copy: DlqCopy): boolean => visit.taken.hasReturned(copy.message) || action.diedAgain(copy)
  const returned = run.action === 'redrive' ? copies.filter(hasReturned) : []
  const targets: LetterTarget[] = []
  for (const copy of copies) targets.push(...takeTargets(visit, copy, returned.includes(copy)))
  const unreported = await resolveTargets(run, action, targets)

  const stale = run.dryRun ? [] : copies.filter((copy) => isStale(visit, copy))
  const deleted = await remove(stale)
  visit.cleared += deleted.filter(({ kind }) => kind === 'resolved').length
  visit.undeleted += stale.filter((copy) => copy.kind === 'stored' && !deleted.includes(copy)).length

  // A dead letter that exists only in the DLQ is not gone until its message is deleted.
  for (const [copy, result] of unreported) {
    const isStillInDlq = result.outcome === 'done' && !deleted.includes(copy)
    run.report(chosenItems(run, copy), isStillInDlq ? NOT_DELETED : result)
  }
  await action.afterCopies?.(copies)

  const remaining = copies.filter((copy) => !stale.includes(copy) && !unreported.has(copy))
  if (visit.storesCopies) await Promise.all(remaining.map(storeCopy))
}

/** Deletes the copies of resolved dead letters, and resolves nothing. */
export async function deleteStaleCopies(visit: Visit, copies: readonly DlqCopy[], remove: RemoveCopies): Promise<void> {
  const stale = copies.filter((copy) => isStale(visit, copy))
  const deleted = await remove(stale)
  visit.undeleted += stale.filter((copy) => copy.kind === 'stored' && !deleted.includes(copy)).length
}

/** Follows the table above. Returns the dead letters to resolve now, in order, and takes them off the pending list. */
function takeTargets(visit: Visit, copy: DlqCopy, hasReturned: boolean): readonly LetterTarget[] {
  if (copy.kind === 'resolved') return []
  if (visit.known.has(copy.letter.tag)) return takeKnown(visit, copy, hasReturned)

  visit.known.add(copy.letter.tag)
  return takeNew(visit, copy, hasReturned)
}

function takeKnown(
  { run, action, paced, parked, taken }: Visit,
  copy: DlqCopy,
  hasReturned: boolean,
): readonly LetterTarget[] {
  // Its first failure is already reported, and is no longer pending. This reports the second one.
  // A redrive does not read the rows of followers, so only its copy shows that one of them has failed.
  const hasFollowerDied =
    run.action === 'redrive' && copy.letter.item.state === 'dead' && parked.delete(copy.letter.tag)
  if (hasFollowerDied || action.diedAgain(copy)) run.report(copy.items, LEFT)
  if (chosenItems(run, copy).length === 0 || paced?.has(copy.letter)) return []

  if (!hasReturned) taken.add(copy.message)
  return run.pending.takeUpTo(copy.letter)
}

function takeNew({ run, action, taken }: Visit, copy: DlqCopy, hasReturned: boolean): readonly LetterTarget[] {
  const [chosen] = chosenItems(run, copy)
  if (chosen === undefined || hasReturned) {
    if (!hasReturned) action.onLeftOut?.(copy.letter)
    run.report(copy.items, run.judge(copy.letter) === 'spared' ? SPARED : LEFT)
    return []
  }

  taken.add(copy.message)
  const letter = { ...copy.letter, name: chosen.handler }
  const isOnlyInDlq = copy.kind === 'only'
  return [...run.pending.takeUpTo(copy.letter), isOnlyInDlq ? { letter, copy } : { letter }]
}

/** A copy has one item for each handler that it names. Returns those that the selection includes. */
function chosenItems({ judge }: LetterRun, { items, letter }: DlqCopy): readonly DeadItem[] {
  return items.filter((item) => judge({ ...letter, item }) === 'chosen')
}

/** Whether the copy's dead letter was resolved, before this run or by it. The copy of a new failure is not stale. */
function isStale({ run, action }: Visit, copy: DlqCopy): boolean {
  return copy.kind === 'resolved' || (run.resolved.has(copy.letter.tag) && !action.diedAgain(copy))
}
