import { chunksOf } from '../../base/chunks.ts'
import { omitUndefined } from '../../base/members.ts'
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
import type { OtherHandlerWarnings } from '../stored-messages/other-handlers.ts'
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
import { createSelector, type Selector, type SelectorOptions } from './choose-letters.ts'
import { createDiscard } from './discard-letters.ts'
import type { DiscardCheck } from './discarded-under-new-name.ts'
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
  readonly otherHandlers: OtherHandlerWarnings
  /**
   * Checks whether a redriven event would be blocked in its FIFO queue by a waiting event of the same group. Returns
   * that waiting event.
   */
  readonly checkWaits: ReturnType<typeof createWaitCheck>
  /** Finds attempts whose external call may have succeeded. Only a redrive has it. */
  readonly calls: CallCheck | undefined
  /** Only a redrive with `as` has it. */
  readonly discarded: DiscardCheck | undefined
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
const PLANNED: LetterResult = { outcome: 'planned' }
const NOT_DELETED: LetterResult = { outcome: 'kept', note: 'it could not be deleted from the dead-letter queue' }
const FOREIGN_QUEUE: LetterResult = {
  outcome: 'kept',
  note: 'it came from a queue that is not part of this system: name its consumer too',
}
const MAY_BE_HANDLED: LetterResult = {
  outcome: 'kept',
  note: 'it may have been handled: check your data, then redrive or discard it by its id',
}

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
  const { system, dryRun, signal } = pass
  const stored = await readStoredLetters(system, { ...pass, ids: pass.select.ids })
  const onlyQueued = await findOnlyQueued(pass, stored)

  const run = chooseLetters(pass, stored)
  const action = pass.action === 'redrive' ? redriveAction(run, act) : discardAction(run, act)
  const copies = createCopyVisitor(run, action)
  const giveUp = async (error: unknown): Promise<never> => {
    // The first error is the one to report.
    await action.afterError?.().catch(() => {})
    throw error
  }

  if (stored.isExact) await actOn(run, action, run.pending.takeAll()).catch(giveUp)
  if (stored.isExact && dryRun) return { hidden: 0, leftover: 0 }
  const rest = await eachCopy(system, stored.letters, { ...pass, ...stored }, copies.visit).catch(giveUp)
  await actOn(run, action, run.pending.takeAll()).catch(giveUp)
  if (dryRun) return { ...rest, onlyQueued }

  await action.afterAll?.()
  let leftover = rest.leftover + copies.totals.undeleted
  for (const { leave } of rest.queues) leftover += await leave([...run.resolved.values()])
  if (!signal?.aborted) await deleteStaleLetters(stored.finished)

  return {
    hidden: rest.hidden,
    leftover,
    ...omitUndefined({ cleared: copies.totals.cleared || undefined }),
    onlyQueued,
  }
}

/** A run, with the stored dead letters that it has chosen. */
type LetterRun = ActionRun & {
  readonly stored: StoredLetters
  readonly judge: Selector
  readonly chosen: readonly DeadLetter[]
  readonly pending: PendingLetters
  /** The dead letters that this run has redriven or discarded, by tag. */
  readonly resolved: Map<string, DeadLetter>
}

/** What differs between a redrive and a discard. */
type Action = {
  /** Resolves up to ten dead letters, or predicts their outcomes in a dry run. It can throw after some results. */
  readonly resolve: (
    page: readonly LetterTarget[],
    onResult: (target: LetterTarget, result: LetterResult) => void,
  ) => Promise<void>
  /** Whether this DLQ message is an event that this run has just sent, and that has failed again. */
  readonly diedAgain: (copy: DlqCopy) => boolean
  readonly afterCopies?: (copies: readonly DlqCopy[]) => Promise<void>
  readonly afterAll?: () => Promise<void>
  readonly afterError?: () => Promise<void>
}

/** Applies the selection to the stored dead letters, and reports those that it leaves out. */
function chooseLetters(pass: ActionRun, stored: StoredLetters): LetterRun {
  const judge = createSelector(pass, stored)
  const { chosen = [], spared = [], other = [] } = Object.groupBy(stored.letters, judge)

  for (const { item } of spared) pass.report([item], SPARED)
  for (const { item } of other) pass.report([item], LEFT)

  return { ...pass, stored, judge, chosen, pending: createPendingLetters(chosen), resolved: new Map() }
}

function redriveAction(run: LetterRun, act: HistoryEntry): Action {
  const { system, select, stored, as, dryRun, warnings } = run
  const redrive = createRedrive(system, act, as, warnings)
  const foresee = createForecast()
  const items = stored.letters.map(({ item }) => item)
  const checkOrder = createOrderCheck(system, items, as)
  if (dryRun) for (const entry of stored.named) warnOfAttributes(run, entry)

  const refusal = ({ item, consumer }: DeadLetter): Resolution | undefined => {
    if (consumer === undefined) return FOREIGN_QUEUE
    return item.state === 'unknown' && select.ids === undefined ? MAY_BE_HANDLED : undefined
  }

  const checkPlace = async ({ letter }: LetterTarget): Promise<Partial<LetterResult>> => {
    const { overtaken, ahead } = await checkOrder(letter.item, letter)
    run.otherHandlers.add({ ...letter.item, handler: as ?? letter.name }, ahead)
    return omitUndefined({ overtaken, queuedBehind: await run.checkWaits(letter.item, letter) })
  }

  return {
    resolve: async (targets, onResult) => {
      const discarded = (await run.discarded?.find(targets)) ?? []
      for (const target of discarded) onResult(target, LEFT)

      const page = targets.filter((target) => !discarded.includes(target))
      const places = await Promise.all(page.map(checkPlace))
      const ahead = await readCommittedPages(page, as)
      const free = page.filter(({ letter }) => refusal(letter) === undefined)
      for (const { letter } of free) {
        const warning = checkStillDeclared(system, letter, as)
        if (warning !== undefined) warnings.add(warning)
      }
      const doubts = (await run.calls?.ofLetters(free)) ?? []

      const resolutions = dryRun ? [] : await redrive(free)

      for (const [n, target] of page.entries()) {
        const { pages, note } = ahead.get(target) ?? {}
        const resolution = refusal(target.letter) ?? resolutions[free.indexOf(target)] ?? foresee(target.letter, note)
        const doubt = omitUndefined({ note: doubts[free.indexOf(target)] })
        onResult(target, { ...doubt, ...resolution, ...places[n], ...omitUndefined({ pages }) })
      }
    },

    // A redriven dead letter comes back with a higher round. An event that was redriven while waiting or retrying comes
    // back in a different state.
    diedAgain: ({ letter }) => {
      const sent = run.resolved.get(letter.tag)
      return sent !== undefined && (sent.round < letter.round || sent.item.state !== letter.item.state)
    },

    afterCopies: async (copies) => {
      if (!dryRun) return
      for (const { kind, message, letter } of copies)
        if (kind === 'stored' && isFull(message) && run.judge(letter) === 'chosen')
          warnOfAttributes(run, await readLedgerEntry(letter.ledger, letter).catch(() => undefined))
    },
  }
}

function discardAction(run: LetterRun, act: HistoryEntry): Action {
  const { system, select, dryRun, signal, resumption, warnings, resolved } = run
  const errors: unknown[] = []

  // A retrying event can fail for the last time during this command, and then holds its group.
  const newlyHeld: DeadLetter[] = []
  const onNewHold = (letter: DeadLetter): void => {
    newlyHeld.push(letter)
    resumption.add([letter])
  }
  const discard = createDiscard(run, act, run.judge, (error) => errors.push(error), onNewHold)

  const isNamed = (select.ids ?? select.handler) !== undefined
  const refusal = ({ consumer }: DeadLetter): Resolution | undefined =>
    consumer === undefined && !isNamed ? FOREIGN_QUEUE : undefined
  const unresolved = (): readonly DeadLetter[] => run.chosen.filter(({ tag }) => !resolved.has(tag))

  return {
    resolve: async (page, onResult) => {
      const free = page.filter(({ letter }) => refusal(letter) === undefined)
      if (!dryRun) resumption.add(free.map(({ letter }) => letter))
      const resolutions = dryRun ? [] : await discard(free)

      for (const target of page) {
        const resolution = refusal(target.letter) ?? resolutions[free.indexOf(target)] ?? PLANNED
        // A failed write may still have taken effect, so it has no outcome.
        if (resolution.outcome !== 'left' || errors.length === 0) onResult(target, resolution)
      }
      if (errors.length > 0) throw errors[0]
    },

    diedAgain: () => false,

    // Resume the groups last. Otherwise their next events could fail in time for this command to discard them too.
    afterAll: () =>
      wakeSelected(run, run.stored, [...resolved.values(), ...newlyHeld], signal?.aborted ? unresolved() : []),

    // Resume the groups whose dead letters are already gone.
    afterError: () =>
      resumeHolds(system, { resumption, warnings, left: resumption.remaining(), unremoved: unresolved() }),
  }
}

/**
 * Redrives or discards `targets`. The result for a dead letter that is stored in the ledger is reported at once. The
 * result for a message that exists only in the DLQ is returned, because the caller must first try to delete that
 * message.
 */
async function actOn(
  { perSecond = CONCURRENCY, pace, signal, resolved, report }: LetterRun,
  action: Action,
  targets: readonly LetterTarget[],
): Promise<ReadonlyMap<DlqCopy, LetterResult>> {
  const ofCopies = new Map<DlqCopy, LetterResult>()
  for (const page of chunksOf(targets, Math.min(CONCURRENCY, perSecond))) {
    await pace(page.length)
    if (signal?.aborted) break

    await action.resolve(page, ({ letter, copy }, result) => {
      if (result.outcome === 'done') resolved.set(letter.tag, letter)
      if (copy === undefined) report([letter.item], result)
      else ofCopies.set(copy, result)
    })
  }
  return ofCopies
}

type CopyVisitor = {
  /** Resolves the dead letters of one batch of DLQ messages, and then deletes those messages. */
  readonly visit: (copies: readonly DlqCopy[], remove: RemoveCopies) => Promise<void>
  /** `cleared`: deleted copies of letters that were resolved earlier. `undeleted`: copies that SQS did not delete. */
  readonly totals: { readonly cleared: number; readonly undeleted: number }
}

function createCopyVisitor(run: LetterRun, action: Action): CopyVisitor {
  const { stored, judge, resolved, dryRun, report } = run
  const { diedAgain } = action
  const canStore = !dryRun && !stored.isExact && run.unchecked.size === 0
  const listed = new Set(stored.letters.map(({ tag }) => tag))
  const returns = createRedriveTracker(run.as)
  const totals = { cleared: 0, undeleted: 0 }

  const chosenOf = ({ items, letter }: DlqCopy): readonly DeadItem[] =>
    items.filter((item) => judge({ ...letter, item }) === 'chosen')
  const isOver = (copy: DlqCopy): boolean =>
    copy.kind === 'resolved' || (resolved.has(copy.letter.tag) && !diedAgain(copy))

  const targetsOf = (copy: DlqCopy, hasReturned: boolean): readonly LetterTarget[] => {
    const { kind, letter, items, message } = copy
    if (kind === 'resolved') return []

    const item = chosenOf(copy)[0]
    const isNew = !listed.has(letter.tag)
    listed.add(letter.tag)
    const isPassedOver = isNew ? hasReturned || item === undefined : diedAgain(copy)
    if (isPassedOver) report(items, isNew && judge(letter) === 'spared' ? SPARED : LEFT)
    if (item === undefined || (isNew && hasReturned)) return []

    if (!hasReturned) returns.add(message)
    const own = isNew ? [{ letter: { ...letter, name: item.handler }, ...(kind === 'only' && { copy }) }] : []
    return [...run.pending.takeUpTo(letter), ...own]
  }

  const visit: CopyVisitor['visit'] = async (copies, remove) => {
    const returned = copies.filter((copy) => returns.has(copy.message) || diedAgain(copy))
    const targets = copies.flatMap((copy) => targetsOf(copy, returned.includes(copy)))
    const results = await actOn(run, action, targets)

    const { over = [], open = [] } = Object.groupBy(copies, (copy) => (isOver(copy) && !dryRun ? 'over' : 'open'))
    const gone = await remove(over)
    totals.cleared += gone.filter(({ kind }) => kind === 'resolved').length
    totals.undeleted += over.filter((copy) => copy.kind === 'stored' && !gone.includes(copy)).length

    for (const [copy, result] of results)
      report(chosenOf(copy), result.outcome === 'done' && !gone.includes(copy) ? NOT_DELETED : result)
    await action.afterCopies?.(copies)
    if (canStore) await Promise.all(open.filter((copy) => !results.has(copy)).map(storeCopy))
  }

  return { visit, totals }
}

/**
 * Predicts the outcomes of a redrive, for a dry run. If an event cannot be redriven (`note` says why), the later events
 * of its group are not redriven either, to preserve their order.
 */
function createForecast(): (letter: DeadLetter, note: string | undefined) => Resolution {
  const stuck = new Set<string>()
  return ({ name, groupHash }, note) => {
    const group = `${name} ${groupHash}`
    if (note === undefined) return stuck.has(group) ? REFUSED : PLANNED

    stuck.add(group)
    return { outcome: 'kept', note }
  }
}

function warnOfAttributes({ system, judge, warnings }: LetterRun, found: LedgerEntry | undefined): void {
  if (found === undefined || judge(storedLetter(system, found)) !== 'chosen') return
  for (const warning of foreseeAttributeWarnings(found)) warnings.add(warning)
}

async function deleteStaleLetters(finished: readonly DeadLetter[]): Promise<void> {
  await forEachConcurrently(finished, CONCURRENCY, async (letter) => {
    const found = await readLedgerEntry(letter.ledger, letter)
    if (found !== undefined) await deleteStaleLetter(found)
  })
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
