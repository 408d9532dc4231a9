import { omitUndefined } from '../../base/members.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { resumeHolds, stalledHolds } from '../holds/resume-holds.ts'
import { isSelected } from '../selection.ts'
import type { LetterTarget, Resolution, ResolveLetters } from '../stored-messages/resolve-letters.ts'
import { type DeadLetter, storedLetter } from '../stored-messages/stored-letters.ts'
import { createDiscard } from './discard-letters.ts'
import { type Action, FOREIGN_QUEUE, type LetterRun, type OnResult, PLANNED } from './letter-run.ts'
import { keepUnmovedLetter } from './unmoved-letters.ts'

/*
 * `discard` closes each chosen dead letter. It keeps one whose queue no known consumer reads, unless the operator gave
 * ids or a handler. It also keeps one that a rename has yet to move (`unmoved-letters.ts`).
 *
 * A discarded dead letter may have held its group, which does not resume by itself. So the command resumes such groups,
 * even after an error. It does that last, or their next events could fail in time for it to discard them too.
 */

type Discard = {
  readonly run: LetterRun
  readonly close: ResolveLetters
  /** The errors of `close`, which gives such a dead letter the outcome `left` instead of throwing. */
  readonly errors: readonly unknown[]
}

export function createDiscardAction(run: LetterRun, act: HistoryEntry): Action {
  const errors: unknown[] = []
  const onError = (error: unknown): void => void errors.push(error)

  // A retrying event can fail for the last time during this command, and then holds its group.
  const newlyHeld: DeadLetter[] = []
  const onNewHold = (letter: DeadLetter): void => {
    newlyHeld.push(letter)
    run.resumption.add([letter])
  }

  const discard: Discard = { run, close: createDiscard(run, act, run.judge, onError, onNewHold), errors }
  return {
    resolve: (targets, onResult) => discardTargets(discard, targets, onResult),
    diedAgain: () => false,
    afterAll: () => resumeSelectedGroups(run, newlyHeld),
    afterError: () => resumeAfterError(run),
  }
}

async function discardTargets(
  { run, close, errors }: Discard,
  targets: readonly LetterTarget[],
  onResult: OnResult,
): Promise<void> {
  const refusals = await Promise.all(
    targets.map(async ({ letter }) => refusalOf(run, letter) ?? keepUnmovedLetter(run, letter)),
  )
  const allowed = targets.filter((_, n) => refusals[n] === undefined)
  if (!run.dryRun) run.resumption.add(allowed.map(({ letter }) => letter))
  const resolutions = run.dryRun ? [] : await close(allowed)

  for (const [n, target] of targets.entries()) {
    const resolution = refusals[n] ?? resolutions[allowed.indexOf(target)] ?? PLANNED
    if (resolution === PLANNED) run.unstopped.add(target.letter.item)
    // A failed write may still have taken effect, so it has no outcome.
    const mayHaveFailed = resolution.outcome === 'left' && errors.length > 0
    if (!mayHaveFailed) onResult(target, resolution)
  }
  if (errors.length > 0) throw errors[0]
}

/** Returns undefined if the dead letter may be discarded. */
function refusalOf({ select }: LetterRun, { consumer }: DeadLetter): Resolution | undefined {
  const isNamed = (select.ids ?? select.handler) !== undefined
  return consumer === undefined && !isNamed ? FOREIGN_QUEUE : undefined
}

/**
 * Resumes the groups whose later events were waiting behind the dead letters that were just discarded. An earlier
 * `discard` may have been interrupted before this step, so selected groups that it left waiting are resumed too.
 */
function resumeSelectedGroups(run: LetterRun, newlyHeld: readonly DeadLetter[]): Promise<void> {
  const { system, select, stored, signal, resumption, warnings } = run
  const left = [...run.resolved.values(), ...newlyHeld]
  const unremoved = signal?.aborted ? notDiscarded(run) : []
  const ofThisRun = { resumption, warnings, left, unremoved }

  if (select.ids === undefined)
    return resumeHolds(system, { ...ofThisRun, stalled: stalledHolds(stored.letters, select) })

  // With ids, the groups that an earlier command left waiting are found through the ledger rows of those events.
  const scope = omitUndefined({ handler: select.handler })
  const named = stored.named.filter((entry) => isSelected(scope, storedLetter(system, entry).item))
  return resumeHolds(system, { ...ofThisRun, named })
}

/** Resumes the groups whose dead letters are already gone. */
function resumeAfterError(run: LetterRun): Promise<void> {
  const { system, resumption, warnings } = run
  return resumeHolds(system, { resumption, warnings, left: resumption.remaining(), unremoved: notDiscarded(run) })
}

/** Returns the chosen events that are still there. If one is parked, resuming its group would run it. */
function notDiscarded({ chosen, resolved }: LetterRun): readonly DeadLetter[] {
  return chosen.filter(({ tag }) => !resolved.has(tag))
}
