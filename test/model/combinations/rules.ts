import { hasLetter, stateOf } from '../../../src/ledger/format/state.ts'
import { DAY } from '../../support/durations.ts'
import { rowOf } from '../simulator/edges.ts'
import { listLetters } from './operator.ts'
import type { Lane } from './plan.ts'
import type { Name, Written } from './record.ts'
import { lanesOf, otherName, type World } from './world.ts'

/** The ledger recognizes a duplicate for this long. */
const DEDUPLICATION_MS = 30 * DAY
/** After this many invocations in a row that change no ledger row, the consumer is going round in circles. */
const MAX_IDLE_INVOCATIONS = 60

/**
 * No page is committed twice. The new name of a handler has no history, so a message for all handlers may run under
 * both names. That is an event's first message, and its redrive if `decode` could not read it.
 */
export function watchCommits({ data, eventNamed, violation }: World): void {
  const committedAt = new Map<string, number>()
  data.onChange(({ after, at }) => {
    const effect = after?.pk?.S ?? ''
    const event = eventNamed(effect.split(' ')[1] ?? '')
    const twin = effect.replace(/^main|^renamed/, (name) => otherName(name as Name))
    const alike = event.spansRename ? [effect] : [effect, twin]
    if (alike.some((one) => at - (committedAt.get(one) ?? 0) < DEDUPLICATION_MS)) violation(`doubled: ${effect}`)
    committedAt.set(effect, at)
  })
}

/** No group is stuck. A dead letter after 950 receives would hide that, days later. */
export function watchProgress({ ledger, invocations, violation }: World): void {
  let idle = 0
  ledger.onChange(({ after }) => {
    if (rowOf(after) !== undefined) idle = 0
  })
  invocations.push(() => {
    if (++idle === MAX_IDLE_INVOCATIONS) violation(`stuck: ${idle} invocations in a row have changed nothing`)
  })
}

/** The events that a handler has not finished, and that no operator has given up. */
export function owed({ plan, events, effects }: World): { readonly event: Written; readonly lane: Lane }[] {
  const committed = new Set(effects.map((effect) => effect.replace('renamed', 'main')))
  const isFinished = (event: Written, lane: Lane): boolean =>
    Array.from({ length: event[lane].pages }).every((_, n) => committed.has(`${lane} ${event.name} ${n + 1}`))
  return events.flatMap((event) => {
    const lanes: Lane[] = plan.hasSide && event.type === 't' ? ['main', 'side'] : ['main']
    return lanes.filter((lane) => !event.closed.has(lane) && !isFinished(event, lane)).map((lane) => ({ event, lane }))
  })
}

/** Once the queue is empty, each unfinished event is a dead letter, or is parked behind one. */
export async function checkListed(world: World): Promise<void> {
  const unfinished = owed(world)
  const letters = unfinished.length > 0 ? await listLetters(world) : []
  for (const { event, lane } of unfinished)
    if (!letters.some((letter) => world.eventOf(letter.id) === event && lanesOf(world, letter).includes(lane)))
      world.violation(`lost: ${lane} has not finished ${event.name}, and it is not listed`)
}

/** After the last redrive, each event is finished, and no message is left in the ledger. */
export function checkEnd(world: World): void {
  for (const { event, lane } of owed(world)) world.violation(`lost: no redrive makes ${lane} finish ${event.name}`)
  for (const row of world.rows())
    if (hasLetter(row)) world.violation(`stuck: ${row.name} still has ${world.eventOf(row.id).name} as ${stateOf(row)}`)
}
