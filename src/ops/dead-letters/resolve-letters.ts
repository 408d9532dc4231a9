import type { Message } from '@aws-sdk/client-sqs'
import { isOutboxError } from '../../errors.ts'
import { RERUN_ATTRIBUTE, type Rerun } from '../../event/codec.ts'
import { close, recordAct, reopen, tidy } from '../../ledger/change-handling.ts'
import { type Handling, readEvent, readHandling } from '../../ledger/handlings.ts'
import { isDead, isDone, isGivenUp, nextRound, stateOf } from '../../ledger/state.ts'
import type { HistoryEntry } from '../inspect/row-summary.ts'
import { type CheckedSystem, consumerOf } from '../system.ts'
import { rememberBody } from './each-copy.ts'
import type { Copy } from './judge-copy.ts'
import { copyAgain, createOrderedSend, letterAgain } from './send-again.ts'
import { copyId, type DeadLetter } from './stored-letters.ts'

/** A selected dead letter. `copy`: only if there is no stored letter. */
export type Target = { readonly letter: DeadLetter; readonly copy?: Copy }

/** `left`: it has changed since it was listed, and is no longer what was selected. */
export type Resolution = { readonly outcome: 'done' | 'kept' | 'left' | 'planned'; readonly note?: string }

/** Acts on up to ten dead letters, those of a group in order. */
export type Resolve = (targets: readonly Target[]) => Promise<readonly Resolution[]>

export function createDiscard(system: CheckedSystem, act: HistoryEntry): Resolve {
  const discardOne = async ({ letter, copy }: Target): Promise<Resolution> => {
    if (copy !== undefined) {
      // A message that SQS moved is for all handlers of its consumer that have not ended.
      const isForIt = (one: Handling): boolean =>
        one.name === letter.name || (!isDead(one.row) && consumerOf(system, one) === letter.consumer)
      for (const one of copy.handlings) if (one.parts === 0 && isForIt(one)) await close(one, 'discarded', act)
      return { outcome: 'done' }
    }
    const found = await readHandling(letter.ledger, letter)
    rememberBody(letter, found)
    return { outcome: found !== undefined && (await close(found, 'discarded', act)) ? 'done' : 'left' }
  }
  return (targets) => Promise.all(targets.map(discardOne))
}

/** `moved`: the old row of an event that will run under another id or name. It is closed once SQS has the message. */
type Prepared = { readonly message: Message; readonly moved: Handling | undefined }

const REFUSED: Resolution = { outcome: 'kept', note: 'the queue did not accept it, or an earlier event of its group' }

/** `as`: the new name of the handler. */
export function createRedrive(system: CheckedSystem, act: HistoryEntry, as: string | undefined): Resolve {
  const sendInOrder = createOrderedSend()
  /** Groups in which an event could not be sent. Their later events must not overtake it. */
  const stuck = new Set<string>()

  /** The handler may know the event under its new name already, from a replay. Then it must not finish it again. */
  const renamed = async ({ ledger, id }: DeadLetter, name: string): Promise<Pick<Rerun, 'handlers' | 'round'>> => {
    const { row } = (await readHandling(ledger, { id, name })) ?? {}
    if (row === undefined) return { handlers: [name], round: 0 }
    // The event was moved away from this name before, and now comes back.
    return { handlers: [name], round: stateOf(row) === 'moved' ? row.round + 1 : nextRound(row) }
  }

  const prepareCopy = async (letter: DeadLetter, { message, handlings, items }: Copy): Promise<Prepared> => {
    const named = handlings.filter(({ name }) => items.some(({ handler }) => handler === name))
    for (const one of named) await recordAct(one, act)
    if (as === undefined) return { message: copyAgain(message), moved: undefined }
    const handlers = items.map(({ handler }) => (handler === letter.name ? as : handler))
    const moved = named.find(({ name }) => name === letter.name)
    return { message: copyAgain(message, { ...(moved && (await renamed(letter, as))), handlers }), moved }
  }

  const prepareStored = async (listed: DeadLetter): Promise<Prepared | Resolution> => {
    const { id, name, ledger, consumer } = listed
    const { handlings, forgotten } = await readEvent(ledger, id)
    const found = handlings.find((one) => one.name === name)
    const row = found?.row
    rememberBody(listed, found)
    if (found !== undefined && isDone(row)) {
      await tidy(found)
      // A parked event runs as soon as the one before it is redriven.
      return { outcome: stateOf(row) === 'handled' ? 'done' : 'left' }
    }
    if (forgotten) return { outcome: 'kept', note: 'the event was to be forgotten: run `forget` again' }
    const letter = found?.letter()
    const hasEnded = row !== undefined && isGivenUp(row)
    const diedSince = hasEnded && (listed.item.state !== 'dead' || row.round !== listed.round)
    if (found === undefined || letter === undefined || diedSince) return { outcome: 'left' }

    // Without a row, the round must be later than that of any copy, and the same for each redrive.
    const round = row === undefined ? (found.since ?? 0) : nextRound(row)
    const rerun = {
      round,
      handlers: [name],
      attempts: row?.attempts ?? 0,
      id,
      ...(as !== undefined && (await renamed(listed, as))),
    }
    // In a hold, an earlier message may have been deleted without a run. SQS must not drop this one as its duplicate.
    const isLikeCopy = row !== undefined && row.hold === undefined && as === undefined
    const deduplicationId = isLikeCopy ? copyId({ ...row, round: round - 1 }) : system.clock.id()
    const message = letterAgain(letter, rerun, consumer?.queueUrl ?? '', deduplicationId)
    const isMoved = as !== undefined || id.includes(letter.messageId)
    await recordAct(found, act)
    const hasRound = message.MessageAttributes?.[RERUN_ATTRIBUTE] !== undefined
    if (hasEnded && !hasRound && !isMoved && !(await reopen(ledger, row)))
      return { outcome: 'kept', note: 'somebody else has changed it' }
    return { message, moved: isMoved ? found : undefined }
  }

  return async (targets) => {
    const plans = await Promise.all(
      targets.map(async ({ letter, copy }) => ({
        letter,
        plan: await (copy === undefined ? prepareStored(letter).catch(keepDamaged) : prepareCopy(letter, copy)),
      })),
    )
    const ready = plans.flatMap(({ letter, plan }) => {
      const group = `${letter.name} ${letter.groupHash}`
      if ('outcome' in plan && plan.outcome === 'kept') stuck.add(group)
      return 'message' in plan && !stuck.has(group) ? [{ ...plan, consumer: letter.consumer }] : []
    })
    const accepted: Message[] = []
    for (const [consumer, some] of Map.groupBy(ready, (one) => one.consumer)) {
      const messages = some.map(({ message }) => message)
      if (consumer !== undefined) accepted.push(...(await sendInOrder({ ...consumer, client: system.sqs }, messages)))
    }
    for (const { message, moved } of ready)
      if (moved !== undefined && accepted.includes(message)) await close(moved, 'moved', undefined, as)
    return plans.map(({ plan }) =>
      'outcome' in plan ? plan : accepted.includes(plan.message) ? { outcome: 'done' } : REFUSED,
    )
  }
}

function keepDamaged(error: unknown): Resolution {
  if (!isOutboxError(error, 'UNAVAILABLE')) throw error
  return { outcome: 'kept', note: error.message }
}
