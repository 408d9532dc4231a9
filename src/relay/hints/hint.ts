import { checkOptions, invalidSetting, isText } from '../../base/options.ts'
import { keyText, type RowKey } from '../../table/row.ts'

/**
 * The relay's own queues, from `createSqsHints`. Their messages only say which rows to read: if one is lost, the
 * sweeper finds the rows. Each function rejects if its message may not have been accepted.
 * @opaque
 */
export type HintQueues = {
  /** Sends to a FIFO queue, which gives the relay one message of a `groupId` at a time. */
  readonly handOver?: (
    message: { readonly body: string; readonly groupId: string; readonly deduplicationId: string },
    signal: AbortSignal,
  ) => Promise<unknown>
  /** Sends a message that reaches the relay after 0–900 seconds. */
  readonly wakeUp?: (
    message: { readonly body: string; readonly delaySeconds: number },
    signal: AbortSignal,
  ) => Promise<unknown>
}

/** The queues, and until when (ms) each is paused. This is kept between invocations. */
export type Hints = HintQueues & {
  readonly pausedUntil: Record<Hint['kind'], number>
  /** When the table last throttled a mark of this process, in ms. Receivers are slow then. */
  throttledAt?: number
  /** By partition key: until when (ms) a receiver does not look far back in a group, because its last look was in vain. */
  readonly nearUntil: Map<string, number>
}

const QUEUES = { handOver: true, wakeUp: true } satisfies Record<keyof HintQueues, true>

/** Throws `INVALID_SETTING` if these are not queues. */
export function openHints(queues: HintQueues = {}): Hints {
  checkOptions('hints', queues, QUEUES)
  if (Object.values(queues).some((send) => typeof send !== 'function'))
    throw invalidSetting('hints', 'must be made by createSqsHints')
  return { ...queues, pausedUntil: { 'hand-over': 0, 'wake-up': 0 }, nearUntil: new Map() }
}

/** The body of a message, as JSON. It names rows, and never contains their data. */
export type Hint =
  | { readonly kind: 'hand-over'; readonly pk: string; readonly sequences: readonly number[] }
  | { readonly kind: 'wake-up'; readonly keys: readonly RowKey[] }

/** Undefined if the text is not a hint. Never throws. */
export function readHint(body: string): Hint | undefined {
  try {
    const { kind, pk, sequences, keys } = JSON.parse(body)
    if (kind === 'hand-over' && isText(pk) && sequences.every(isSequence)) return { kind, pk, sequences }
    return kind === 'wake-up' && keys.every(isKey) ? { kind, keys } : undefined
  } catch {
    return undefined
  }
}

/** What a batch of hints asks for, each row once: the sequences of each group in order, and the timers. */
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
