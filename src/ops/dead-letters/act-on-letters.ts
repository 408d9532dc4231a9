import { chunksOf } from '../../base/chunks.ts'
import { omitUndefined } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { deleteStaleLetter } from '../../ledger/operations/change-ledger-entry.ts'
import { type LedgerEntry, readLedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { HistoryEntry } from '../../table/history.ts'
import type { Pace } from '../pace.ts'
import { isSelected } from '../selection.ts'
import { type DlqCopy, storeCopy } from '../stored-messages/classify-copy.ts'
import { type DeadItem, itemState } from '../stored-messages/dead-item.ts'
import { eachCopy, type RemoveCopies } from '../stored-messages/each-copy.ts'
import { resumeHolds, stalledHolds } from '../stored-messages/holds.ts'
import { type OnlyQueued, readOnlyQueued } from '../stored-messages/only-queued.ts'
import { createOrderCheck, type OrderVerdict } from '../stored-messages/overtaken.ts'
import { readCommittedPages } from '../stored-messages/paged-letters.ts'
import { createRedrive, type LetterTarget, REFUSED, type Resolution } from '../stored-messages/resolve-letters.ts'
import type { Resumption } from '../stored-messages/resumption.ts'
import { foreseeAttributeWarnings, isFull } from '../stored-messages/send-again.ts'
import {
  type DeadLetter,
  readStoredLetters,
  type StoredLetters,
  storedLetter,
} from '../stored-messages/stored-letters.ts'
import type { createWaitCheck, WaitingEvent } from '../stored-messages/waiting-ahead.ts'
import type { SkippedChecks } from '../unchecked.ts'
import { checkStillDeclared } from './check-new-name.ts'
import { createSelector, type SelectorOptions } from './choose-letters.ts'
import { createDiscard } from './discard-letters.ts'
import { createRedriveTracker } from './redrive-tracker.ts'
import type { CallCheck } from './uncertain-calls.ts'

/** One run of `redrive` or `discard`. */
export type ActionRun = SelectorOptions & {
  readonly dryRun?: boolean
  readonly perSecond?: number
  readonly signal?: AbortSignal
  readonly pace: Pace
  readonly resumption: Resumption
  readonly unchecked: SkippedChecks
  readonly warnings: Set<string>
  /**
   * Checks whether a redriven event would be blocked in its FIFO queue by a waiting event of the same group. Returns
   * that waiting event.
   */
  readonly checkWaits: ReturnType<typeof createWaitCheck>
  /** Finds attempts whose external call may have succeeded. Only a redrive has it. */
  readonly calls: CallCheck | undefined
  /**
   * Reports the result for one outbox row or message, whether or not the operator selected it. One message can be a
   * dead letter for several handlers. If the operator selected some of those handlers, `items` has entries only for
   * them.
   */
  readonly report: (items: readonly DeadItem[], result: LetterResult) => void
}

export type LetterResult = Resolution & {
  readonly overtaken?: NonNullable<OrderVerdict>
  readonly queuedBehind?: WaitingEvent
  readonly pages?: number
}

/** The totals of a redrive or discard that are not reported per dead letter. */
export type RunTotals = {
  readonly hidden: number
  readonly leftover: number
  readonly cleared?: number
  readonly onlyQueued?: readonly OnlyQueued[]
}

const CONCURRENCY = 10
const LEFT: LetterResult = { outcome: 'left' }
const SPARED: LetterResult = { outcome: 'spared' }

/**
 * Redrives or discards the selected dead letters, in order within each group.
 *
 * A dead letter is stored in the ledger, and has a copy in the DLQ. This function reads the DLQ. For each copy, it
 * processes the dead letter and then deletes the copy. If the command is interrupted, the remaining copies keep the DLQ
 * alarm on. Following the DLQ's order also keeps the order of messages that exist only there.
 *
 * Dead letters for which SQS returns no copy are processed last.
 */
export async function actOnLetters(pass: ActionRun, act: HistoryEntry): Promise<RunTotals> {
  const { system, select, dryRun, signal, report } = pass
  const stored = await readStoredLetters(system, { ...pass, ids: select.ids })
  const onlyQueued = await findOnlyQueued(pass, stored)
  const canStore = !dryRun && !stored.isExact && pass.unchecked.size === 0
  const judge = createSelector(pass, stored)
  const errors: unknown[] = []
  const resolve =
    pass.action === 'redrive'
      ? createRedrive(system, act, pass.as, pass.warnings)
      : createDiscard(pass, act, judge, (error) => errors.push(error))
  const { chosen = [], spared = [], other = [] } = Object.groupBy(stored.letters, judge)
  for (const { item } of spared) report([item], SPARED)
  for (const { item } of other) report([item], LEFT)
  const line = createPendingLetters(chosen)
  const listed = new Set(stored.letters.map(({ tag }) => tag))
  const resolved = new Map<string, DeadLetter>()
  const checkOrder = createOrderCheck(
    system,
    stored.letters.map(({ item }) => item),
    pass.as,
  )
  const returns = createRedriveTracker(pass.as)
  let undeleted = 0
  let cleared = 0

  const warningsOf = async ({ letter }: LetterTarget): Promise<Partial<LetterResult>> =>
    omitUndefined({
      overtaken: await checkOrder(letter.item, letter),
      queuedBehind: await pass.checkWaits(letter.item, letter),
    })
  const stuck = new Set<string>()
  /**
   * Predicts the outcome in a dry run. If an event cannot be redriven (`note` says why), the later events of its group
   * are not redriven either, to preserve their order.
   */
  const foresee = ({ name, groupHash }: DeadLetter, note: string | undefined): Resolution => {
    const group = `${name} ${groupHash}`
    if (note === undefined) return stuck.has(group) ? REFUSED : { outcome: 'planned' }
    stuck.add(group)
    return { outcome: 'kept', note }
  }
  const foreseesAttributes = dryRun && pass.action === 'redrive'
  const warnOfAttributes = (found: LedgerEntry | undefined): void => {
    if (found === undefined || judge(storedLetter(system, found)) !== 'chosen') return
    for (const warning of foreseeAttributeWarnings(found)) pass.warnings.add(warning)
  }
  const chosenOf = ({ items, letter }: DlqCopy): readonly DeadItem[] =>
    items.filter((item) => judge({ ...letter, item }) === 'chosen')

  /**
   * Redrives or discards `targets`. The result for a dead letter that is stored in the ledger is reported at once. The
   * result for a message that exists only in the DLQ is returned, because the caller must first try to delete that
   * message.
   */
  const actOn = async (targets: readonly LetterTarget[]): Promise<ReadonlyMap<DlqCopy, LetterResult>> => {
    const ofCopies = new Map<DlqCopy, LetterResult>()
    for (const page of chunksOf(targets, Math.min(CONCURRENCY, pass.perSecond ?? CONCURRENCY))) {
      await pass.pace(page.length)
      if (signal?.aborted) break
      const warnings = pass.action === 'redrive' ? await Promise.all(page.map(warningsOf)) : []
      const ahead = await readCommittedPages(pass.action === 'redrive' ? page : [], pass.as)
      const free = page.filter(({ letter }) => refusal(pass, letter) === undefined)
      for (const { letter } of pass.action === 'redrive' ? free : []) {
        const warning = checkStillDeclared(system, letter, pass.as)
        if (warning !== undefined) pass.warnings.add(warning)
      }
      const doubts = (await pass.calls?.ofLetters(free)) ?? []
      if (pass.action === 'discard' && !dryRun) pass.resumption.add(free.map(({ letter }) => letter))
      const resolutions = dryRun ? [] : await resolve(free)
      for (const [n, target] of page.entries()) {
        const { letter, copy } = target
        const { pages, note } = ahead.get(target) ?? {}
        const resolution = refusal(pass, letter) ?? resolutions[free.indexOf(target)] ?? foresee(letter, note)
        const doubt = omitUndefined({ note: doubts[free.indexOf(target)] })
        const result: LetterResult = { ...doubt, ...resolution, ...warnings[n], ...omitUndefined({ pages }) }
        if (result.outcome === 'done') resolved.set(letter.tag, letter)
        // A failed write may still have taken effect, so it has no outcome.
        if (result.outcome === 'left' && errors.length > 0) continue
        if (copy === undefined) report([letter.item], result)
        else ofCopies.set(copy, result)
      }
      if (errors.length > 0) throw errors[0]
    }
    return ofCopies
  }

  /**
   * Whether this DLQ message is an event that this command has just redriven, and that has failed again. A redriven
   * dead letter comes back with a higher round. An event that was redriven while waiting or retrying comes back in a
   * different state.
   */
  const diedAgain = ({ letter }: DlqCopy): boolean => {
    const sent = pass.action === 'redrive' ? resolved.get(letter.tag) : undefined
    return sent !== undefined && (sent.round < letter.round || sent.item.state !== letter.item.state)
  }

  const targetsOf = (copy: DlqCopy, hasReturned: boolean): readonly LetterTarget[] => {
    const { kind, letter, items, message } = copy
    if (kind === 'resolved') return []
    const item = chosenOf(copy)[0]
    const isNew = !listed.has(letter.tag)
    listed.add(letter.tag)
    if (isNew ? hasReturned || item === undefined : diedAgain(copy))
      report(items, isNew && judge(letter) === 'spared' ? SPARED : LEFT)
    if (item === undefined || (isNew && hasReturned)) return []
    if (!hasReturned) returns.add(message)
    const own = isNew ? [{ letter: { ...letter, name: item.handler }, ...(kind === 'only' && { copy }) }] : []
    return [...line.takeUpTo(letter), ...own]
  }

  const visit = async (copies: readonly DlqCopy[], remove: RemoveCopies): Promise<void> => {
    const returned = copies.filter((copy) => returns.has(copy.message) || diedAgain(copy))
    const results = await actOn(copies.flatMap((copy) => targetsOf(copy, returned.includes(copy))))
    const isOver = (copy: DlqCopy): boolean =>
      copy.kind === 'resolved' || (resolved.has(copy.letter.tag) && !diedAgain(copy))
    const { over = [], open = [] } = Object.groupBy(copies, (copy) => (isOver(copy) && !dryRun ? 'over' : 'open'))
    const gone = await remove(over)
    cleared += gone.filter(({ kind }) => kind === 'resolved').length
    undeleted += over.filter((copy) => copy.kind === 'stored' && !gone.includes(copy)).length
    for (const [copy, result] of results)
      report(chosenOf(copy), result.outcome === 'done' && !gone.includes(copy) ? NOT_DELETED : result)
    for (const { kind, message, letter } of foreseesAttributes ? copies : [])
      if (kind === 'stored' && isFull(message) && judge(letter) === 'chosen')
        warnOfAttributes(await readLedgerEntry(letter.ledger, letter).catch(() => undefined))
    if (canStore) await Promise.all(open.filter((copy) => !results.has(copy)).map(storeCopy))
  }

  const unresolved = (): readonly DeadLetter[] => chosen.filter(({ tag }) => !resolved.has(tag))
  /** Resumes the groups whose dead letters are already gone. The first error is the one to report. */
  const giveUp = async (error: unknown): Promise<never> => {
    const { resumption, warnings } = pass
    await resumeHolds(system, { resumption, warnings, left: resumption.remaining(), unremoved: unresolved() }).catch(
      () => {},
    )
    throw error
  }

  if (foreseesAttributes) stored.named.forEach(warnOfAttributes)
  if (stored.isExact) await actOn(line.takeAll())
  if (stored.isExact && dryRun) return { hidden: 0, leftover: 0 }
  const rest = await eachCopy(system, stored.letters, { ...pass, ...stored }, visit).catch(giveUp)
  await actOn(line.takeAll()).catch(giveUp)
  if (dryRun) return { ...rest, onlyQueued }
  // Resume the groups last. Otherwise their next events could fail in time for this command to discard them too.
  if (pass.action === 'discard')
    await wakeSelected(pass, stored, [...resolved.values()], signal?.aborted ? unresolved() : [])
  for (const { leave } of rest.queues) undeleted += await leave([...resolved.values()])
  await forEachConcurrently(signal?.aborted ? [] : stored.finished, CONCURRENCY, async (letter) => {
    const found = await readLedgerEntry(letter.ledger, letter)
    if (found !== undefined) await deleteStaleLetter(found)
  })
  const counts = omitUndefined({ cleared: cleared || undefined })
  return { hidden: rest.hidden, leftover: rest.leftover + undeleted, ...counts, onlyQueued }
}

/**
 * Counts the queued messages that no handler has started. They have no ledger row, so `discard` cannot stop them. An
 * operator who sets `retrying` or `parked` probably wants to stop all unfinished events, so the result warns about
 * these messages.
 */
async function findOnlyQueued(
  { system, select, retrying, parked }: ActionRun,
  stored: StoredLetters,
): Promise<readonly OnlyQueued[]> {
  if (!(retrying || parked) || select.ids !== undefined) return []
  const queued = stored.letters.filter(({ item }) => !['dead', 'parked', 'unknown'].includes(itemState(item)))
  return readOnlyQueued(
    system,
    select.handler,
    queued.map(({ item }) => item),
  )
}

const NOT_DELETED: LetterResult = { outcome: 'kept', note: 'it could not be deleted from the dead-letter queue' }

/**
 * Resumes the groups whose later events were waiting behind the dead letters that were just discarded. An earlier
 * `discard` may have been interrupted before this step, so selected groups that it left waiting are resumed too.
 */
function wakeSelected(
  { system, select, warnings, resumption }: ActionRun,
  { letters, named }: StoredLetters,
  left: readonly DeadLetter[],
  unremoved: readonly DeadLetter[],
): Promise<void> {
  const waking = { resumption, left, unremoved, warnings }
  if (select.ids === undefined) return resumeHolds(system, { ...waking, stalled: stalledHolds(letters, select) })
  const scope = omitUndefined({ handler: select.handler })
  return resumeHolds(system, {
    ...waking,
    named: named.filter((one) => isSelected(scope, storedLetter(system, one).item)),
  })
}

function refusal({ action, select }: ActionRun, { item, consumer }: DeadLetter): Resolution | undefined {
  if (consumer === undefined && (action === 'redrive' || (select.ids ?? select.handler) === undefined))
    return { outcome: 'kept', note: 'it came from a queue that is not part of this system: name its consumer too' }
  if (action === 'redrive' && item.state === 'unknown' && select.ids === undefined)
    return { outcome: 'kept', note: 'it may have been handled: check your data, then redrive or discard it by its id' }
  return undefined
}

type PendingLetters = {
  /**
   * Takes the given dead letter and the earlier ones of its group off the list of unprocessed dead letters, and returns
   * them. Skips any that were already taken.
   */
  readonly takeUpTo: (letter: DeadLetter) => readonly LetterTarget[]
  readonly takeAll: () => readonly LetterTarget[]
}

/** Tracks the selected dead letters that have not been processed yet, in order within each group. */
function createPendingLetters(letters: readonly DeadLetter[]): PendingLetters {
  const sorted = letters.toSorted((a, b) => (a.order < b.order ? -1 : Number(a.order > b.order)))
  const groups = Map.groupBy(sorted, ({ groupHash }) => groupHash)
  const isBefore = ({ item: a }: DeadLetter, { item: b }: DeadLetter): boolean =>
    a.sequence === undefined || b.sequence === undefined ? a.since < b.since : a.sequence < b.sequence
  const take = (group: DeadLetter[], count: number): LetterTarget[] =>
    group.splice(0, count).map((letter) => ({ letter }))
  return {
    takeUpTo: (letter) => {
      const group = groups.get(letter.groupHash) ?? []
      const own = group.findIndex(({ tag }) => tag === letter.tag)
      return take(group, 1 + (own >= 0 ? own : group.findLastIndex((other) => isBefore(other, letter))))
    },
    takeAll: () => [...groups.values()].flatMap((group) => take(group, group.length)),
  }
}
