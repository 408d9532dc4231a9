import { isText } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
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
  /** Sends a message with a delay of 0–900 seconds, so that the relay is invoked when a timer or a retry is due. */
  readonly wakeUp?: (
    message: { readonly body: string; readonly delaySeconds: number },
    signal: AbortSignal,
  ) => Promise<unknown>
}

/**
 * The relay's two internal SQS queues, with state that this process keeps across invocations. After a send to one of
 * the queues fails, that kind of hint is not sent until its `pausedUntil` time (epoch milliseconds).
 */
export type Hints = HintQueues & {
  readonly pausedUntil: Record<Hint['kind'] | 'retry' | 'retry-hand-over', number>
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
  /** When a send last failed for each group that was handed over, in epoch milliseconds. */
  readonly failedAt: Map<string, number>
}

const QUEUES = { handOver: true, wakeUp: true } satisfies Record<keyof HintQueues, true>

/**
 * Validates the option `hints`, and adds the initial state for its queues. Throws `INVALID_SETTING` if the option is
 * malformed.
 */
export function openHints(given: HintQueues = {}): Hints {
  const queues = checkOptions('hints', given, QUEUES)
  if (Object.values(queues).some((send) => typeof send !== 'function'))
    throw invalidSetting('hints', 'must be made by createSqsHints')

  return {
    ...queues,
    pausedUntil: { 'hand-over': 0, 'wake-up': 0, timers: 0, retry: 0, 'retry-hand-over': 0 },
    nearUntil: new Map(),
    failedAt: new Map(),
  }
}

/**
 * Marks a hint whose rows have failed before. Releases without retries ignore the mark. They find no timer in such a
 * wake-up, and treat such a hand-over like any other.
 */
export type RetryMark = {
  /** The sender's position in its chain of invocations. */
  readonly hop: number
  /** A wake-up starts no send after this time (epoch milliseconds), so that it does not overlap the next one. */
  readonly until: number
  readonly isLast: boolean
  /** When a hand-over was sent, in epoch milliseconds. */
  readonly sentAt?: number
}

/** The JSON body of a message that the relay sends to itself. It contains only row keys, never event data. */
export type Hint = { readonly retry?: RetryMark | undefined } & (
  | { readonly kind: 'hand-over'; readonly pk: string; readonly sequences: readonly number[] }
  | { readonly kind: 'wake-up'; readonly keys: readonly RowKey[] }
  /** Due timers of one group, in the queue for hand-overs. A release that cannot fire them in their group drops this. */
  | { readonly kind: 'timers'; readonly keys: readonly RowKey[] }
)

export type RetriedKey = RowKey & RetryMark

export type HandedGroup = {
  readonly pk: string
  /** In ascending order. */
  readonly sequences: readonly number[]
  /** The mark of each sequence number that a retry has handed over. */
  readonly marks: ReadonlyMap<number, RetryMark | undefined>
}

/** Parses a message from one of the relay's internal queues. Returns undefined if it is malformed. Never throws. */
export function readHint(body: string): Hint | undefined {
  try {
    const { kind, pk, sequences, keys, retry } = JSON.parse(body)
    if (retry !== undefined && ![retry.hop, retry.until].every(Number.isFinite)) return undefined
    if (kind === 'hand-over' && isText(pk) && sequences.every(isSequence)) return { kind, pk, sequences, retry }
    return (kind === 'wake-up' || kind === 'timers') && keys.every(isKey) ? { kind, keys, retry } : undefined
  } catch {
    return undefined
  }
}

/** Merges a batch of hints, and removes duplicates. Of several retries of one row, the latest counts. */
export function mergeHints(hints: readonly Hint[]): {
  readonly groups: readonly HandedGroup[]
  readonly timers: readonly RowKey[]
  readonly handedTimers: readonly RowKey[]
  readonly retries: readonly RetriedKey[]
} {
  const sorted = hints.toSorted((a, b) => (a.retry?.until ?? 0) - (b.retry?.until ?? 0))
  const handOvers = sorted.filter((hint) => hint.kind === 'hand-over')
  const wakeUps = sorted.filter((hint) => hint.kind === 'wake-up')

  return {
    groups: [...Map.groupBy(handOvers, ({ pk }) => pk)].map(([pk, some]) => {
      const marks = new Map(some.flatMap(({ sequences, retry }) => sequences.map((one) => [one, retry] as const)))
      return { pk, marks, sequences: [...marks.keys()].sort((a, b) => a - b) }
    }),
    timers: distinct(wakeUps.flatMap(({ keys, retry }) => (retry ? [] : keys.map(({ pk, sk }) => ({ pk, sk }))))),
    handedTimers: distinct(hints.flatMap((hint) => (hint.kind === 'timers' ? hint.keys : []))),
    retries: distinct(
      wakeUps.flatMap(({ keys, retry }) => (retry ? keys.map(({ pk, sk }) => ({ ...retry, pk, sk })) : [])),
    ),
  }
}

function distinct<Key extends RowKey>(keys: readonly Key[]): readonly Key[] {
  return [...new Map(keys.map((key) => [keyText(key), key])).values()]
}

function isSequence(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}

function isKey({ pk, sk }: RowKey): boolean {
  return isText(pk) && isText(sk)
}
