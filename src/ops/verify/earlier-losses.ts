import { OutboxError } from '../../base/errors.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { ifAllowed } from '../unchecked.ts'
import { count } from '../words.ts'
import { acceptLoss } from './accept.ts'
import type { Check, Loss } from './check.ts'
import { readWholeState, type VerifierState, writeVerifierState } from './dynamo-verifier-state.ts'
import {
  type CountedLosses,
  collectLosses,
  createFinder,
  type KeptLoss,
  type KeptLosses,
  noLosses,
  recipientOf,
  stillOpen,
  unproven,
} from './kept-losses.ts'
import { CONCURRENT_READS } from './look-up.ts'

/** The losses that the verifier has stored, for one call of `verify`. */
export type EarlierLosses = {
  /** Absent if none is listed. */
  readonly wasLost?: NonNullable<Check['wasLost']>
  /** Gets the losses that the call finds itself. */
  readonly note: (losses: readonly Loss[]) => void
  /** After a whole pass: those that it has not found, usually because their rows have expired. */
  readonly rest: () => Promise<KeptLosses>
  /** A note for each consumer that has stored losses, and that the call leaves out. */
  readonly notes: readonly string[]
  /** After a whole pass that has accepted its own losses: accepts the others, and removes all from the stored result. */
  readonly accept: (act: Omit<HistoryEntry, 'action'>) => Promise<void>
}

const MAX_TRIES = 5

/** Undefined if there is no verifier. */
export async function openEarlierLosses(check: Check): Promise<EarlierLosses | undefined> {
  const { system } = check
  const what = `the losses of earlier days: that needs dynamodb:Query on table ${system.outboxTable}`
  const { state } = (await ifAllowed(readWholeState(system), what, check.unchecked)) ?? {}
  if (state === undefined) return undefined
  const [found, again] = [noLosses(), new Set<KeptLoss>()]
  const isOwn = (loss: KeptLoss | CountedLosses): boolean => isInScope(check, state, loss)
  const others = Map.groupBy(
    [...state.losses.listed, ...state.losses.counted].filter((loss) => !isOwn(loss)),
    ({ consumer }) => consumer,
  )
  const find = createFinder(check, state.losses)
  const wasLost: Check['wasLost'] = (recipient, event) => find(recipient, event) !== undefined
  return {
    ...(state.losses.listed.length > 0 && { wasLost }),
    notes: [...others].map(([consumer, some]) => {
      const amount = some.reduce((sum, one) => sum + ('count' in one ? one.count : 1), 0)
      return `The verifier has found ${count(amount, 'unaccounted event')} of ${consumer}, which this call leaves out.`
    }),
    note: collectLosses(check, state.losses, found, again),
    rest: async () => ({
      listed: await stillOpen(
        check,
        state.losses.listed.filter((loss) => isOwn(loss) && !again.has(loss)),
      ),
      counted: unproven(check, state.losses, found, false).filter(isOwn),
    }),
    accept: (act) => acceptStored(check, state.losses, act),
  }
}

/**
 * A call may leave out a consumer, and must then leave its losses alone. But if the verifier no longer knows the consumer
 * either, it was removed, and any call has to be able to accept them.
 */
function isInScope(check: Check, { last }: VerifierState, loss: KeptLoss | CountedLosses): boolean {
  const recipient = recipientOf(check, loss)
  return recipient === undefined ? !last?.consumers.includes(loss.consumer) : recipient.unknown === undefined
}

/** The notes come first. So after a crash, the verifier drops these losses by itself, or the next call does. */
async function acceptStored(check: Check, shown: KeptLosses, act: Omit<HistoryEntry, 'action'>): Promise<void> {
  const { system } = check
  const nameOf = ({ id, consumer, ledgerTable }: KeptLoss): string => `${consumer} ${ledgerTable} ${id}`
  const names = new Set(shown.listed.map(nameOf))
  for (let tries = 0; tries < MAX_TRIES; tries++) {
    const stored = await readWholeState(system)
    if (stored === undefined) return
    const { state } = stored
    const open = await stillOpen(check, state.losses.listed)
    // The verifier may have stored a loss since, which the operator has not seen.
    const { own = [], others = [] } = Object.groupBy(open, (loss) =>
      isInScope(check, state, loss) && names.has(nameOf(loss)) ? 'own' : 'others',
    )
    await forEachConcurrently(own, CONCURRENT_READS, async (loss) => {
      const recipient = recipientOf(check, loss)
      if (recipient !== undefined) await acceptLoss({ found: loss, recipient }, act)
    })
    const losses = { listed: others, counted: state.losses.counted.filter((some) => !isInScope(check, state, some)) }
    // A pass in progress has counted what is accepted now, so it begins again.
    const next = { ...state, losses, accepted: act, running: undefined }
    const last = state.last && { last: { ...state.last, sight: undefined } }
    if (await writeVerifierState(system, stored, { ...next, ...last })) return
  }
  throw new OutboxError('UNAVAILABLE', 'The verifier keeps changing its stored result. Accept the events again.')
}
