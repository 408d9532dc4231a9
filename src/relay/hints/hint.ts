import { checkOptions, invalidSetting, isText } from '../../base/options.ts'
import { keyText, type RowKey } from '../../table/row.ts'

/**
 * The queues through which the relay passes work to its other invocations. Create them with `createSqsHints`. Their
 * messages contain only row keys, so if a message is lost, the sweeper still finds the rows. Each function rejects
 * unless its message was definitely accepted.
 * @opaque
 */
export type HintQueues = {
  /**
   * Passes a busy group to another relay invocation, through a FIFO queue. The queue ensures that only one invocation
   * works on each `groupId` at a time.
   */
  readonly handOver?: (
    message: { readonly body: string; readonly groupId: string; readonly deduplicationId: string },
    signal: AbortSignal,
  ) => Promise<unknown>
  /** Sends a message with a delay of 0–900 seconds, so that the relay is invoked when a timer is due. */
  readonly wakeUp?: (
    message: { readonly body: string; readonly delaySeconds: number },
    signal: AbortSignal,
  ) => Promise<unknown>
}

/**
 * The relay's two internal SQS queues, with state that this process keeps across invocations. After a send to one of
 * the queues fails, that queue is not used until its `pausedUntil` time (epoch milliseconds).
 */
export type Hints = HintQueues & {
  readonly pausedUntil: Record<Hint['kind'], number>
  /**
   * When this process was last throttled while marking rows as relayed, in epoch milliseconds. Recent throttling
   * suggests that the relay's SQS queue for busy groups is backed up.
   */
  throttledAt?: number
  /**
   * Maps a group's partition key to the end of its search cooldown, in epoch milliseconds.
   *
   * An invocation that receives a busy group through SQS normally searches up to 1,000 rows back for events that a
   * destination has missed. If the destination is still down, those reads are wasted. So until the cooldown ends, only
   * a short search is made for that group.
   */
  readonly nearUntil: Map<string, number>
}

const QUEUES = { handOver: true, wakeUp: true } satisfies Record<keyof HintQueues, true>

/**
 * Validates the option `hints`, and adds the initial state for its queues. Throws `INVALID_SETTING` if the option is
 * malformed.
 */
export function openHints(queues: HintQueues = {}): Hints {
  checkOptions('hints', queues, QUEUES)
  if (Object.values(queues).some((send) => typeof send !== 'function'))
    throw invalidSetting('hints', 'must be made by createSqsHints')
  return { ...queues, pausedUntil: { 'hand-over': 0, 'wake-up': 0 }, nearUntil: new Map() }
}

/** The JSON body of a message that the relay sends to itself. It contains only row keys, never event data. */
export type Hint =
  | { readonly kind: 'hand-over'; readonly pk: string; readonly sequences: readonly number[] }
  | { readonly kind: 'wake-up'; readonly keys: readonly RowKey[] }

/** Parses a message from one of the relay's internal queues. Returns undefined if it is malformed. Never throws. */
export function readHint(body: string): Hint | undefined {
  try {
    const { kind, pk, sequences, keys } = JSON.parse(body)
    if (kind === 'hand-over' && isText(pk) && sequences.every(isSequence)) return { kind, pk, sequences }
    return kind === 'wake-up' && keys.every(isKey) ? { kind, keys } : undefined
  } catch {
    return undefined
  }
}

/**
 * Merges a batch of messages from the relay's internal queues. Each message names either a busy group's rows or some
 * due timers. Returns the sorted sequence numbers of each group, and the keys of the timers without duplicates.
 */
export function mergeHints(hints: readonly Hint[]): {
  readonly groups: readonly { readonly pk: string; readonly sequences: readonly number[] }[]
  readonly timers: readonly RowKey[]
} {
  const handOvers = Map.groupBy(
    hints.filter((hint) => hint.kind === 'hand-over'),
    ({ pk }) => pk,
  )
  const keys = hints.flatMap((hint) => (hint.kind === 'wake-up' ? hint.keys : []))
  return {
    groups: [...handOvers].map(([pk, some]) => ({
      pk,
      sequences: some.flatMap(({ sequences }) => sequences).sort((a, b) => a - b),
    })),
    timers: [...new Map(keys.map(({ pk, sk }) => [keyText({ pk, sk }), { pk, sk }])).values()],
  }
}

function isSequence(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}

function isKey({ pk, sk }: RowKey): boolean {
  return isText(pk) && isText(sk)
}
