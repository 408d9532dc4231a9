import { countParked } from '../../base/held-group.ts'
import { omitUndefined } from '../../base/members.ts'
import { NEW_IDEMPOTENCY_KEY } from '../../ops/dead-letters/check-new-name.ts'
import { foreseeRelease } from '../../ops/dead-letters/foresee-release.ts'
import { discard, type RedriveOptions, type RedriveOutcome, redrive } from '../../ops/dead-letters/redrive.ts'
import { withLabels } from '../../ops/find/event-labels.ts'
import { pauseWarnings } from '../../ops/pause/paused-letters.ts'
import { namesOf } from '../../ops/stored-messages/dead-item.ts'
import { createOrderCheck } from '../../ops/stored-messages/overtaken.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../../ops/system.ts'
import type { NotedLetter, Resolved } from './api.ts'
import { lineOf } from './local-events.ts'

export type ResolveRequest = RedriveOptions & { readonly setAside?: boolean; readonly as?: string }

/** A dialog names this many events. */
const MAX_NOTED = 20

/** Redrives or discards dead letters. A dry run also returns what its dialog says about the consequences. */
export async function resolveLetters(
  system: OutboxSystem,
  action: 'redrive' | 'discard',
  request: ResolveRequest,
): Promise<Resolved> {
  const outcomes: RedriveOutcome[] = []
  const summary = await { redrive, discard }[action](system, { ...request, onOutcome: (one) => outcomes.push(one) })
  const taken = outcomes.filter(({ outcome }) => outcome !== 'kept')
  const noted = outcomes.filter(({ outcome, overtaken }) => outcome === 'kept' || overtaken !== undefined)

  const resolved = {
    ...summary,
    ids: [...new Set(taken.map(({ id }) => id))],
    parked: countParked(taken),
    overtaken: outcomes.filter(({ overtaken }) => overtaken !== undefined).length,
    queuedBehind: outcomes.filter(({ queuedBehind }) => queuedBehind !== undefined).length,
  }
  if (!request.dryRun || request.setAside) return resolved

  const checked = checkSystem('console', system)
  const handlers = taken.map(({ handler }) => handler)
  const consequences =
    action === 'discard'
      ? (await foreseeRelease(checked, taken, 'console')).map(({ text }) => text)
      : await pauseWarnings(checked, handlers)
  return {
    ...resolved,
    notes: [
      ...(summary.notes ?? []),
      ...consequences,
      ...(request.as === undefined ? [] : [`They go to ${request.as}. ${NEW_IDEMPOTENCY_KEY}`]),
    ],
    noted: await describeNoted(checked, noted.slice(0, MAX_NOTED)),
    moreNoted: Math.max(0, noted.length - MAX_NOTED),
  }
}

async function describeNoted(
  system: CheckedSystem,
  outcomes: readonly RedriveOutcome[],
): Promise<readonly NotedLetter[]> {
  const checkOrder = createOrderCheck(system, [])
  const noted: NotedLetter[] = []
  for (const item of outcomes.toSorted((a, b) => (a.sequence ?? 0) - (b.sequence ?? 0))) {
    const { id, handler, note, overtaken } = item
    const row = overtaken === 'yes' ? (await checkOrder(item)).later : undefined
    const [later] = row === undefined ? [] : await withLabels(system, [lineOf(row)])
    noted.push({ ...namesOf(item), id, handler, ...omitUndefined({ note, overtaken, later }) })
  }
  return withLabels(system, noted)
}
