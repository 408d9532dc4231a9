import { tidy } from '../../ledger/change-handling.ts'
import { readHandling } from '../../ledger/handlings.ts'
import { given } from '../../options.ts'
import { pagesOf } from '../../pages.ts'
import { eachAtOnce } from '../../pool.ts'
import type { Pace } from '../pace.ts'
import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import type { DeadItem } from './dead-item.ts'
import { eachCopy, type RemoveCopies } from './each-copy.ts'
import { type Copy, storeCopy } from './judge-copy.ts'
import { createOrderCheck, type Overtaken } from './overtaken.ts'
import type { Resolution, Resolve, Target } from './resolve-letters.ts'
import { createReturns } from './returns.ts'
import { isSelected, type Selection } from './selection.ts'
import { wakeHolds } from './send-again.ts'
import { type DeadLetter, readStored } from './stored-letters.ts'

/** One run of `redrive` or `discard`. */
export type Pass = {
  readonly system: CheckedSystem
  readonly action: 'redrive' | 'discard'
  readonly select: Selection
  readonly dryRun?: boolean
  readonly retrying?: boolean
  readonly as?: string
  readonly perSecond?: number
  readonly signal?: AbortSignal
  readonly pace: Pace
  readonly unchecked: Unchecked
  /** Called once for each row or message that was read. */
  readonly report: (items: readonly DeadItem[], result: Result) => void
}

export type Result = Resolution & { readonly overtaken?: NonNullable<Overtaken> }

const AT_ONCE = 10
const LEFT: Result = { outcome: 'left' }

/**
 * Acts on the selected letters and messages, each group in order.
 *
 * The table says what there is to do, and the dead-letter queues say when: a letter's turn comes with its copy, which
 * is deleted right afterwards. So the alarm stays on for what an interrupted pass has left, and messages without a
 * letter keep their place in the group. Letters whose copies are gone or hidden follow at the end.
 */
export async function actOnLetters(
  pass: Pass,
  resolve: Resolve,
): Promise<{ readonly hidden: number; readonly leftover: number; readonly cleared?: number }> {
  const { system, select, dryRun, signal, report } = pass
  const stored = await readStored(system, { ...pass, ids: select.ids })
  const canStore = !dryRun && !stored.isExact && pass.unchecked.size === 0
  const spared = pass.action === 'discard' ? parkedBeside(stored.letters, select) : new Set()
  const { chosen = [], others = [] } = Object.groupBy(stored.letters, (letter) =>
    isChosen(pass, letter) && !spared.has(letter) ? 'chosen' : 'others',
  )
  for (const { item } of others) report([item], LEFT)
  const line = createLine(chosen)
  const listed = new Set(stored.letters.map(({ tag }) => tag))
  const resolved = new Map<string, DeadLetter>()
  const checkOrder = createOrderCheck(
    system,
    stored.letters.map(({ item }) => item),
    pass.as,
  )
  const returns = createReturns(pass.as)
  let undeleted = 0
  let cleared = 0

  /** Reports stored letters. Returns the results for messages, which still have to be deleted. */
  const act = async (targets: readonly Target[]): Promise<ReadonlyMap<Copy, Result>> => {
    const ofCopies = new Map<Copy, Result>()
    for (const page of pagesOf(targets, Math.min(AT_ONCE, pass.perSecond ?? AT_ONCE))) {
      await pass.pace(page.length)
      if (signal?.aborted) break
      const warnings = await Promise.all(
        page.map(({ letter }) => (pass.action === 'redrive' ? checkOrder(letter.item, letter) : undefined)),
      )
      const free = page.filter(({ letter }) => refusal(pass, letter) === undefined)
      const resolutions = dryRun ? [] : await resolve(free)
      for (const [n, target] of page.entries()) {
        const { letter, copy } = target
        const resolution = refusal(pass, letter) ?? resolutions[free.indexOf(target)] ?? { outcome: 'planned' }
        const result: Result = { ...resolution, ...given({ overtaken: warnings[n] }) }
        if (result.outcome === 'done') resolved.set(letter.tag, letter)
        if (copy === undefined) report([letter.item], result)
        else ofCopies.set(copy, result)
      }
    }
    return ofCopies
  }

  /** A redriven event dies in the next round. One that was parked or being retried dies in the same. */
  const diedAgain = ({ letter }: Copy): boolean => {
    const sent = pass.action === 'redrive' ? resolved.get(letter.tag) : undefined
    return sent !== undefined && (sent.round < letter.round || sent.item.state !== letter.item.state)
  }

  const targetsOf = (copy: Copy, hasReturned: boolean): readonly Target[] => {
    const { kind, letter, items, message } = copy
    if (kind === 'resolved') return []
    const item = items.find((one) => isChosen(pass, { ...letter, item: one }))
    const isNew = !listed.has(letter.tag)
    listed.add(letter.tag)
    if (isNew ? hasReturned || item === undefined : diedAgain(copy)) report(items, LEFT)
    if (item === undefined || (isNew && hasReturned)) return []
    if (!hasReturned) returns.add(message)
    const own = isNew ? [{ letter: { ...letter, name: item.handler }, ...(kind === 'only' && { copy }) }] : []
    return [...line.takeUpTo(letter), ...own]
  }

  const visit = async (copies: readonly Copy[], remove: RemoveCopies): Promise<void> => {
    const returned = copies.filter((copy) => returns.has(copy.message) || diedAgain(copy))
    const results = await act(copies.flatMap((copy) => targetsOf(copy, returned.includes(copy))))
    const isOver = (copy: Copy): boolean =>
      copy.kind === 'resolved' || (resolved.has(copy.letter.tag) && !diedAgain(copy))
    const { over = [], open = [] } = Object.groupBy(copies, (copy) => (isOver(copy) && !dryRun ? 'over' : 'open'))
    const gone = await remove(over)
    cleared += gone.filter(({ kind }) => kind === 'resolved').length
    undeleted += over.filter((copy) => copy.kind === 'stored' && !gone.includes(copy)).length
    for (const [copy, result] of results)
      report(copy.items, result.outcome === 'done' && !gone.includes(copy) ? NOT_DELETED : result)
    if (canStore) await Promise.all(open.filter((copy) => !results.has(copy)).map(storeCopy))
  }

  if (stored.isExact) await act(line.takeAll())
  if (stored.isExact && dryRun) return { hidden: 0, leftover: 0 }
  const rest = await eachCopy(system, stored.letters, { ...pass, ...stored }, visit)
  await act(line.takeAll())
  if (dryRun) return rest
  if (pass.action === 'discard') await wakeHolds(system, [...resolved.values()])
  for (const { leave } of rest.queues) undeleted += await leave([...resolved.values()])
  await eachAtOnce(signal?.aborted ? [] : stored.finished, AT_ONCE, async (letter) => {
    const found = await readHandling(letter.ledger, letter)
    if (found !== undefined) await tidy(found)
  })
  return { hidden: rest.hidden, leftover: rest.leftover + undeleted, ...given({ cleared: cleared || undefined }) }
}

const NOT_DELETED: Result = { outcome: 'kept', note: 'it could not be deleted from the dead-letter queue' }

/** `discard` skips the dead event of a held group. The events behind it have not failed, so they must be named. */
function isChosen({ action, select, retrying }: Pass, { item, hold }: DeadLetter): boolean {
  const isSpared = item.state === 'parked' || (hold !== undefined && item.state !== 'dead' && !retrying)
  return isSelected(select, item) && !(action === 'discard' && isSpared && select.ids === undefined)
}

/** If an event has failed in one handler and is parked in another, its id means the failure. */
function parkedBeside(letters: readonly DeadLetter[], select: Selection): ReadonlySet<DeadLetter> {
  const failed = new Set(
    letters.filter(({ item }) => item.state !== 'parked' && isSelected(select, item)).map(({ id }) => id),
  )
  return new Set(letters.filter(({ id, item }) => item.state === 'parked' && failed.has(id)))
}

function refusal({ action, select }: Pass, { item, consumer }: DeadLetter): Resolution | undefined {
  if (consumer === undefined && (action === 'redrive' || (select.ids ?? select.handler) === undefined))
    return { outcome: 'kept', note: 'it came from a queue that is not part of this system: name its consumer too' }
  if (action === 'redrive' && item.state === 'unknown' && select.ids === undefined)
    return { outcome: 'kept', note: 'it may have been handled: check that, then redrive or discard it by its id' }
  return undefined
}

type Line = {
  /** Takes this letter, if it is in line, and those before it in its group. */
  readonly takeUpTo: (letter: DeadLetter) => readonly Target[]
  readonly takeAll: () => readonly Target[]
}

/** The letters whose turn has not come yet. */
function createLine(letters: readonly DeadLetter[]): Line {
  const sorted = letters.toSorted((a, b) => (a.order < b.order ? -1 : Number(a.order > b.order)))
  const groups = Map.groupBy(sorted, ({ groupHash }) => groupHash)
  const isBefore = ({ item: a }: DeadLetter, { item: b }: DeadLetter): boolean =>
    a.sequence === undefined || b.sequence === undefined ? a.since < b.since : a.sequence < b.sequence
  const take = (group: DeadLetter[], count: number): Target[] => group.splice(0, count).map((letter) => ({ letter }))
  return {
    takeUpTo: (letter) => {
      const group = groups.get(letter.groupHash) ?? []
      const own = group.findIndex(({ tag }) => tag === letter.tag)
      return take(group, 1 + (own >= 0 ? own : group.findLastIndex((other) => isBefore(other, letter))))
    },
    takeAll: () => [...groups.values()].flatMap((group) => take(group, group.length)),
  }
}
