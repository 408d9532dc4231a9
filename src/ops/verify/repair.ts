import { batchRead } from '../../aws/batch-read.ts'
import { OutboxError } from '../../base/errors.ts'
import { isFifo, omitUndefined } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { encodeRerun } from '../../event/codec.ts'
import { sha256 } from '../../event/event.ts'
import { writeLossResolution } from '../../ledger/dynamo-verify.ts'
import { nextRound, stateOf } from '../../ledger/state.ts'
import { type OutgoingMessage, outgoingMessage } from '../../relay/destinations.ts'
import { createSqsPublisher } from '../../relay/publishers/sqs-publisher.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { itemKey } from '../../table/row.ts'
import { createRedrive } from '../letters/resolve-letters.ts'
import { storedLetter } from '../letters/stored-letters.ts'
import { createPace } from '../pace.ts'
import { deliveredRow, identityOf } from '../store/row-event.ts'
import { queueName } from '../store/sqs-queues.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { type Check, handlerRecordsOf, type Loss } from './check.ts'
import { deployedFor } from './deployed.ts'
import { CONCURRENT_READS } from './look-up.ts'

/**
 * Why a repair has not sent an event to all handlers that owe it. `removed`: the deployment no longer declares one of
 * them for its type. `gone`: its outbox row has expired, or was forgotten. `refused`: the queue did not accept it, or an
 * earlier event of its group. `unknown`: it is a stored loss that can no longer be followed. `stopped`: the signal aborted.
 */
export type UnrepairedReason = 'removed' | 'gone' | 'refused' | 'unknown' | 'stopped'

type Reasons = Readonly<Partial<Record<UnrepairedReason, number>>>

/** What a repair has done. All numbers count deliveries. */
export type RepairCounts = {
  /** Unaccounted ones that were sent again. They stay unaccounted until their handlers have run. */
  readonly repaired: number
  /** Why other unaccounted ones were not, with the number for each reason. Absent if there are none. */
  readonly unrepaired?: Reasons
  /** Those in `waiting` that were looked up and sent again, because they may be lost too. Absent if there are none. */
  readonly resent?: number
  /** Why others of these were not. Absent if there are none. */
  readonly notResent?: Reasons
}

type Outcome = 'sent' | UnrepairedReason

/** Counts the outcomes of a repair. */
export function createOutcomes() {
  type Counts = Partial<Record<Outcome, number>>
  const [lost, excused]: [Counts, Counts] = [{}, {}]
  const ifSome = (reasons: Reasons): Reasons | undefined => (Object.keys(reasons).length > 0 ? reasons : undefined)
  return {
    add: (outcome: Outcome, { isExcused = false, amount = 1 }): void => {
      const counts = isExcused ? excused : lost
      if (amount > 0) counts[outcome] = (counts[outcome] ?? 0) + amount
    },
    counts: (): RepairCounts => {
      const [{ sent: repaired = 0, ...unrepaired }, { sent: resent, ...notResent }] = [lost, excused]
      return { repaired, ...omitUndefined({ unrepaired: ifSome(unrepaired), resent, notResent: ifSome(notResent) }) }
    },
  }
}

type Repairing = {
  readonly act: Omit<HistoryEntry, 'action'>
  readonly perSecond: number
  readonly signal: AbortSignal | undefined
  readonly report: (outcome: Outcome, loss: Loss) => void
}

/**
 * Sends losses again, those of a group in order. The ledger drops an event that was only late, so it is safe to stop
 * this, to repeat it, and to run it twice at once. Throws `UNAVAILABLE` if a queue does not answer.
 */
export function createRepair(
  check: Check,
  { act, perSecond, signal, report }: Repairing,
): (losses: readonly Loss[]) => Promise<void> {
  const { system } = check
  const { dynamo: client, outboxTable: tableName = '', clock } = system
  const pace = createPace(clock, perSecond, signal)
  const redrive = createRedrive(system, { action: 'redrive', ...act }, undefined)
  const run = clock.id()
  const stuck = new Set<string>()

  const sendLetters = async ({ recipient, traces }: Loss, handlers: readonly string[]): Promise<Outcome> => {
    for (const { ledgerEntry } of handlerRecordsOf(handlers, traces)) {
      if (ledgerEntry === undefined) continue
      const stored = storedLetter(system, ledgerEntry)
      // As a repeated redrive, it gets a deduplication id of its own.
      const letter = { ...stored, consumer: recipient, item: { ...stored.item, redriven: true as const } }
      if ((await redrive([{ letter }]))[0]?.outcome === 'kept') return 'refused'
    }
    return 'sent'
  }

  const sendRow = async (loss: Loss, handlers: readonly string[]): Promise<Outcome> => {
    const { event, recipient } = loss
    // It is read again, because it may have been forgotten since.
    const [image] = event ? await batchRead({ client, tableName, clock }, [itemKey(event.key)], CONSISTENT) : []
    const row = image && deliveredRow(image, { withDiscarded: true })
    if (typeof row !== 'object' || identityOf(row).id !== event?.id) return 'gone'
    for (const rerun of rerunsOf(loss, handlers)) {
      const deduplicationId = sha256(`${run} ${row.id} ${rerun}`)
      const message = { ...outgoingMessage(row), deduplicationId, ...(rerun !== undefined && { rerun }) }
      if (!(await send(system, recipient.queueUrl, message))) return 'refused'
    }
    // Its message now stands behind later ones of its group, so those no longer prove that it is lost.
    if (event.group !== undefined && isFifo(recipient.queueUrl)) {
      const noted = { id: event.id, queue: queueName(recipient.queueUrl) }
      await ifAllowed(writeLossResolution(recipient.ledger, 'repaired', noted, act), '', new Set())
    }
    return 'sent'
  }

  const repair = async (loss: Loss): Promise<Outcome> => {
    const { traces } = loss
    const { handlers: deployed, isSent, isWhole } = deployedFor(check, loss)
    if (!isSent) return 'removed'
    if (traces.length === 0) return sendRow(loss, [])
    const { letters = [], rows = [] } = Object.groupBy(deployed, (name) =>
      handlerRecordsOf([name], traces)[0]?.hasLetter ? 'letters' : 'rows',
    )
    const outcomes = [await sendLetters(loss, letters), rows.length === 0 ? 'sent' : await sendRow(loss, rows)]
    return outcomes.find((one) => one !== 'sent') ?? (isWhole ? 'sent' : 'removed')
  }

  return async (losses) => {
    const lanes = Map.groupBy(losses, ({ recipient, lane }) => `${recipient.queueUrl} ${lane}`)
    await forEachConcurrently(lanes, CONCURRENT_READS, async ([lane, some]) => {
      for (const loss of some) {
        if (!signal?.aborted) await pace()
        const outcome = signal?.aborted ? 'stopped' : stuck.has(lane) ? 'refused' : await repair(loss)
        if (outcome === 'refused') stuck.add(lane)
        report(outcome, loss)
      }
    })
  }
}

const CONSISTENT = { ConsistentRead: true }

/** False if the queue refuses the content. */
async function send({ sqs }: CheckedSystem, queueUrl: string, message: OutgoingMessage): Promise<boolean> {
  const [outcome] = await createSqsPublisher({ client: sqs, queueUrl, name: 'repair' }).publish([message])
  if (outcome !== undefined && outcome.status !== 'failed') return outcome.status === 'accepted'
  const problem = `The queue ${queueUrl} did not accept an event (${outcome?.reason}). Run the repair again.`
  throw new OutboxError('UNAVAILABLE', problem)
}

/**
 * The messages to send, each as its attribute. An event that no handler has seen goes as it went first, so the version
 * that takes it decides who owes it. Round 0 runs no handler that has finished in the meantime.
 */
function rerunsOf({ traces }: Loss, handlers: readonly string[]): readonly (string | undefined)[] {
  if (handlers.length === 0 || handlers.some((name) => name.endsWith('/-') && roundOf(name) === 0)) return [undefined]
  return [...Map.groupBy(handlers, roundOf)].map(([round, names]) => encodeRerun({ round, handlers: names }))

  /** An older version stored no letter, so the redrive of its dead letter had the only copy. */
  function roundOf(name: string): number {
    const row = handlerRecordsOf([name], traces)[0]?.row
    return row !== undefined && stateOf(row) === 'redriven' ? nextRound(row) : 0
  }
}
