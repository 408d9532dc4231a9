import { parkedByHold } from '../holds/paced-release.ts'
import type { LetterTarget } from '../stored-messages/resolve-letters.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'
import { type Action, type LetterRun, resolveTargets } from './letter-run.ts'

/*
 * A redrive with a rate limit can wait for minutes after it has released a long group. It must not have messages of the
 * DLQ in flight meanwhile, because their visibility timeout would end. So these groups are redriven after that read.
 */

export type PacedGroups = {
  /** Whether the letter's group must wait for `redrive`. */
  readonly has: (letter: DeadLetter) => boolean
  /** Redrives the targets of these groups, one group at a time. */
  readonly redrive: (action: Action, targets: readonly LetterTarget[]) => Promise<void>
}

/** Returns undefined if the run has no rate limit, or releases no parked event. */
export function findPacedGroups(run: LetterRun): PacedGroups | undefined {
  const { releases, stored, chosen } = run
  if (releases === undefined) return undefined

  const parked = parkedByHold(stored.letters)
  const groups = new Set(chosen.filter(({ hold }) => parked.has(hold)).map(({ groupHash }) => groupHash))
  if (groups.size === 0) return undefined

  return {
    has: ({ groupHash }) => groups.has(groupHash),
    redrive: async (action, targets) => {
      for (const some of Map.groupBy(targets, ({ letter }) => letter.groupHash).values())
        for (const hold of await redriveGroup(run, action, some)) releases.count(parked.get(hold) ?? 0)
    },
  }
}

/** Returns the holds that it has released, or would release. */
async function redriveGroup(
  run: LetterRun,
  action: Action,
  targets: readonly LetterTarget[],
): Promise<ReadonlySet<string | undefined>> {
  const released = new Set<string | undefined>()
  const resolve: Action['resolve'] = (some, onResult) =>
    action.resolve(some, (target, result) => {
      if (result.outcome === 'done' || result.outcome === 'planned') released.add(target.letter.hold)
      onResult(target, result)
    })
  await resolveTargets(run, { ...action, resolve }, targets)
  return released
}
