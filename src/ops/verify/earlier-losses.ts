import { OutboxError } from '../../base/errors.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { pluralize } from '../../base/words.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { ifAllowed } from '../unchecked.ts'
import { acceptLoss } from './accept.ts'
import type { Loss, VerifyContext } from './context.ts'
import { wasSentBefore } from './deliveries.ts'
import { readWholeState, type VerifierState, writeVerifierState } from './dynamo-verifier-state.ts'
import { CONCURRENT_READS } from './look-up.ts'
import {
  addGaps,
  type CountedLosses,
  collectLosses,
  countsNotFound,
  countsToCarryOver,
  createLossFinder,
  isSameKind,
  noLosses,
  type RecordedLoss,
  type RecordedLosses,
  recheckLosses,
  recipientOf,
} from './recorded-losses.ts'
import type { WorkerGap } from './worker-gaps.ts'

/** Gives one `verify` call access to the lost events that the daily verifier has recorded. */
export type EarlierLosses = {
  /** Tells whether the verifier has recorded an event as lost. Absent if it lists no lost events. */
  readonly wasLost?: NonNullable<VerifyContext['wasLost']>
  /** Registers the lost events that this `verify` call finds, so that they are not counted twice. */
  readonly note: (losses: readonly Loss[]) => void
  readonly noteGaps: (gaps: readonly WorkerGap[]) => void
  /** Takes events that were returned to their workers off the verifier's counts, which only a scan would correct. */
  readonly dropGaps: (repaired: readonly CountedLosses[]) => Promise<void>
  /**
   * Call this after a complete scan. Returns the recorded losses that the scan did not find again, usually because
   * their outbox rows have expired.
   */
  readonly rest: () => Promise<RecordedLosses>
  /** Call this after a complete scan. One note for each consumer with recorded losses that this call does not check. */
  readonly notes: () => readonly string[]
  /**
   * Implements `verify --accept` for the lost events that the daily verifier has recorded: marks them as accepted, and
   * removes them from the verifier's state. Call this last, after this `verify` call has finished its own scan.
   */
  readonly accept: (act: Omit<HistoryEntry, 'action'>) => Promise<void>
}

const MAX_TRIES = 5

/**
 * Loads the lost events that the daily verifier has recorded. Returns undefined if there is no verifier, or if IAM
 * denies reading its state.
 */
export async function openEarlierLosses(check: VerifyContext): Promise<EarlierLosses | undefined> {
  const { system } = check
  const what = `the losses of earlier days: that needs dynamodb:Query on table ${system.outboxTable}`
  const { state } = (await ifAllowed(readWholeState(system), what, check.unchecked)) ?? {}
  if (state === undefined) return undefined

  const found = noLosses()
  const again = new Set<RecordedLoss>()
  const isOwn = (loss: RecordedLoss | CountedLosses): boolean => isInScope(check, state, loss)
  const others = [...state.losses.listed, ...state.losses.counted].filter((loss) => !isOwn(loss))
  const wasLost = createLossFinder(check, state.losses)

  const { period } = check
  const unseen = (): readonly RecordedLoss[] => state.losses.listed.filter((loss) => isOwn(loss) && !again.has(loss))
  const isBefore = ({ sentAt = 0 }: RecordedLoss): boolean => wasSentBefore(sentAt, period?.from)
  // A count does not say when its events were sent. Those of the period are the ones that the scan has found again.
  const beforePeriod = (): readonly (RecordedLoss | CountedLosses)[] =>
    period === undefined
      ? []
      : [...unseen().filter(isBefore), ...countsNotFound(check, state.losses, found).filter(isOwn)]

  return {
    ...(state.losses.listed.length > 0 && { wasLost }),
    notes: () =>
      Array.from(
        Map.groupBy([...others, ...beforePeriod()], ({ consumer }) => consumer),
        ([consumer, some]) => {
          const amount = some.reduce((sum, one) => sum + ('count' in one ? one.count : 1), 0)
          return `The verifier has found ${pluralize(amount, 'unaccounted event')} of ${consumer}, which this call leaves out.`
        },
      ),
    note: collectLosses(check, state.losses, found, again),
    noteGaps: (gaps) => addGaps(found.counted, gaps),
    dropGaps: (repaired) => dropCounts(check, repaired),
    rest: async () => {
      const { open } = await recheckLosses(
        check,
        unseen().filter((loss) => !isBefore(loss)),
      )
      const counted = period === undefined ? countsToCarryOver(check, state.losses, found, false) : []
      return { listed: open, counted: counted.filter(isOwn) }
    },
    accept: (act) => acceptStored(check, state.losses, act),
  }
}

/**
 * Whether this `verify` call may report and accept a lost event that the daily verifier has recorded. Normally the
 * event's consumer must be one that this call checks. If neither this call nor the daily verifier knows the consumer,
 * it was removed, and any call may accept the loss.
 */
function isInScope(check: VerifyContext, { last }: VerifierState, loss: RecordedLoss | CountedLosses): boolean {
  if ('count' in loss && loss.handlers !== undefined) return true
  const recipient = recipientOf(check, loss)
  return recipient === undefined ? !last?.consumers.includes(loss.consumer) : recipient.unknown === undefined
}

/** If the verifier keeps changing its state, this gives up, and its next scan corrects the counts. */
async function dropCounts({ system }: VerifyContext, repaired: readonly CountedLosses[]): Promise<void> {
  for (let tries = 0; tries < MAX_TRIES && repaired.length > 0; tries++) {
    const stored = await readWholeState(system)
    if (stored === undefined) return

    const { losses } = stored.state
    const counted = losses.counted
      .map((some) => ({ ...some, count: some.count - (repaired.find((one) => isSameKind(one, some))?.count ?? 0) }))
      .filter(({ count }) => count > 0)
    // A scan in progress may have counted them too, so it starts over.
    const next = { ...stored.state, losses: { ...losses, counted }, running: undefined }
    if (await writeVerifierState(system, stored, next)) return
  }
}

/**
 * Marks lost events that the daily verifier has recorded as accepted by the operator. It writes each acceptance to the
 * ledger first, and then removes the events from the verifier's state. If it crashes in between, the verifier's next
 * run finds the acceptances and removes the events.
 */
async function acceptStored(
  check: VerifyContext,
  shown: RecordedLosses,
  act: Omit<HistoryEntry, 'action'>,
): Promise<void> {
  const { system } = check
  const nameOf = ({ id, consumer, ledgerTable }: RecordedLoss): string => `${consumer} ${ledgerTable} ${id}`
  const names = new Set(shown.listed.map(nameOf))

  for (let tries = 0; tries < MAX_TRIES; tries++) {
    const stored = await readWholeState(system)
    if (stored === undefined) return

    const { state } = stored
    const { open } = await recheckLosses(check, state.losses.listed)
    // Accept only the losses that the operator was shown. The verifier may have recorded new ones in the meantime.
    const { own = [], others = [] } = Object.groupBy(open, (loss) =>
      isInScope(check, state, loss) && names.has(nameOf(loss)) ? 'own' : 'others',
    )
    await forEachConcurrently(own, CONCURRENT_READS, async (loss) => {
      const recipient = recipientOf(check, loss)
      if (recipient !== undefined) await acceptLoss({ found: loss, recipient }, act)
    })

    const losses = { listed: others, counted: state.losses.counted.filter((some) => !isInScope(check, state, some)) }
    // Drop the checkpoint of any daily verifier run in progress, so that the run starts over. Its counts include the
    // lost events that were just accepted.
    const next = { ...state, losses, accepted: act, running: undefined }
    const last = state.last && { last: { ...state.last, sight: undefined } }
    if (await writeVerifierState(system, stored, { ...next, ...last })) return
  }

  throw new OutboxError('UNAVAILABLE', 'The verifier keeps changing its stored result. Accept the events again.')
}
