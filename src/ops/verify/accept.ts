import { writeLossResolution } from '../../ledger/dynamo-verify.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { queueName } from '../store/sqs-queues.ts'
import { classifyDelivery, openHandlers } from '../wiring/classify-delivery.ts'
import { subscribedHandlers } from '../wiring/version-history.ts'
import type { Check, Loss } from './check.ts'
import type { KeptEvent } from './deliveries.ts'
import type { UnaccountedEvent } from './findings.ts'
import { createReader, isAccepted } from './look-up.ts'

/** Notes that an operator has accepted a loss. It closes no row, so the event still runs if it was only late. */
export function acceptLoss(
  { found, recipient, event }: Pick<Loss, 'found' | 'recipient' | 'event'>,
  act: Omit<HistoryEntry, 'action'>,
): Promise<void> {
  const keepUntil = Number.isFinite(event?.expires) ? (event?.expires ?? 0) : 0
  return writeLossResolution(
    recipient.ledger,
    'accepted',
    { id: found.id, queue: queueName(recipient.queueUrl), keepUntil },
    act,
  )
}

/** What is needed to look up a loss without its outbox row. `source` and `life` tell apart events with one id. */
export type EarlierLoss = Omit<UnaccountedEvent, 'expired'> &
  Partial<Pick<KeptEvent, 'source' | 'life'>> & {
    /** Only if no handler owed it. A version that ignores its type finishes it, and writes no row. */
    readonly unowed?: Pick<KeptEvent, 'type' | 'first'>
  }

/**
 * Looks up a loss of an earlier pass, without its outbox row. Returns it with the handlers that still owe it, or
 * undefined if it was handled, closed, forgotten or accepted since. It stays if its consumer cannot be followed.
 */
export async function stillLost({ recipients, times }: Check, lost: EarlierLoss): Promise<EarlierLoss | undefined> {
  const recipient = recipients.all.find(({ name }) => name === lost.consumer)
  if (recipient === undefined || recipient.unknown !== undefined) return lost
  const account = await createReader(recipient).account(lost)
  if (account === undefined) return undefined
  const { traces } = account
  const unowed = traces.length === 0 && lost.unowed && { ...lost.unowed, expires: Number.POSITIVE_INFINITY }
  if (unowed && classifyDelivery(unowed, traces, recipient, times()).status === 'finished') return undefined
  // A version with other handlers may have taken it since.
  const stored = traces.flatMap(({ row }) => row?.version ?? [])
  const took = recipient.manifests.filter(({ version }) => stored.includes(version))
  const type = traces.find(({ row }) => row?.event !== undefined)?.row?.event?.type
  const open = openHandlers(
    took.length > 0 && type !== undefined ? subscribedHandlers(took, type) : lost.handlers,
    traces,
  )
  if ((open.length === 0 && traces.length > 0) || isAccepted(account, lost, open)) return undefined
  return { ...lost, handlers: open.map(({ name }) => name).sort() }
}
