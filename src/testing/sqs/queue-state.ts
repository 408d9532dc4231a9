import type { WireAttribute } from './sqs-rules.ts'

/** A message in a queue. Times are in ms since 1970. */
export type StoredMessage = {
  readonly messageId: string
  readonly body: string
  readonly md5OfBody: string
  readonly attributes: Readonly<Record<string, WireAttribute>>
  /** Messages of a group keep their order in a FIFO queue. In a standard queue, a group can be a tenant. */
  readonly groupId?: string | undefined
  /** This and the next one: only in FIFO queues. */
  readonly deduplicationId?: string | undefined
  readonly sequenceNumber?: string | undefined
  readonly sentAt: number
  /** In a dead-letter queue: the ARN of the queue from which the message came. */
  readonly deadLetterSource?: string | undefined
  receiveCount: number
  firstReceivedAt?: number
  receivedAt?: number
  /** Nobody can receive the message before this time. */
  visibleAt: number
  /** The receipt handle of the latest receive. */
  handle?: string
}

export type HandleResult =
  | 'ok'
  /** The message was received again or deleted, or its visibility timeout in a FIFO queue has ended. */
  | 'expired'
  /** The queue never returned this handle. */
  | 'unknown'
  /** The message would be hidden for more than 12 hours. */
  | 'too-long'

type QueueState = {
  readonly add: (message: StoredMessage) => void
  /** Returns up to `max` visible messages, and hides them for `visibilityMs`. */
  readonly receive: (request: ReceiveRequest) => StoredMessage[]
  readonly delete: (handle: string, now: number) => HandleResult
  readonly changeVisibility: (handle: string, visibilityMs: number, now: number) => HandleResult
  readonly depth: (now: number) => QueueDepth
  /** When the next hidden message becomes visible, after `now`. Undefined if there is none. */
  readonly nextVisibleAt: (now: number) => number | undefined
  /** Deletes the messages that were sent at this time or before it, also hidden ones. */
  readonly expire: (sentUntil: number) => void
  readonly purge: () => void
}

type ReceiveRequest = {
  readonly max: number
  readonly now: number
  readonly visibilityMs: number
  /** Messages that were received this often go to `deadLetter` instead. Default: no limit. */
  readonly maxReceiveCount?: number
  readonly deadLetter?: (message: StoredMessage) => void
}

export type QueueDepth = { readonly visible: number; readonly invisible: number; readonly delayed: number }

const LONGEST_INVISIBLE_MS = 12 * 3_600_000

/**
 * Keeps the messages of a queue by the rules of SQS. In a FIFO queue, a group is blocked from its first hidden
 * message on. The visible messages before it can be received together, in order. In a standard queue, each message
 * counts as a separate group.
 */
export function createQueueState({ fifo }: { readonly fifo: boolean }): QueueState {
  const groups = new Map<string, StoredMessage[]>()
  const handles = new Map<string, StoredMessage>()
  const spent = new Set<string>()
  let received = 0
  /** No message was sent earlier. */
  let oldest = Number.POSITIVE_INFINITY

  const groupOf = (message: StoredMessage): string => (fifo ? (message.groupId ?? '') : message.messageId)
  const all = (): StoredMessage[] => [...groups.values()].flat()

  const remove = (message: StoredMessage): void => {
    const rest = (groups.get(groupOf(message)) ?? []).filter((other) => other !== message)
    if (rest.length === 0) groups.delete(groupOf(message))
    else groups.set(groupOf(message), rest)
    retire(message)
  }
  const retire = (message: StoredMessage): void => {
    if (message.handle === undefined) return
    handles.delete(message.handle)
    spent.add(message.handle)
  }
  const find = (handle: string): StoredMessage | 'expired' | 'unknown' =>
    handles.get(handle) ?? (spent.has(handle) ? 'expired' : 'unknown')

  const hand = (message: StoredMessage, { now, visibilityMs }: ReceiveRequest): void => {
    retire(message)
    received += 1
    message.handle = `${message.messageId}.${received}`
    message.receiveCount += 1
    message.receivedAt = now
    message.firstReceivedAt ??= now
    message.visibleAt = now + visibilityMs
    handles.set(message.handle, message)
  }

  return {
    add: (message) => {
      const group = groups.get(groupOf(message)) ?? []
      group.push(message)
      oldest = Math.min(oldest, message.sentAt)
      groups.set(groupOf(message), group)
    },
    receive: (request) => {
      const taken: StoredMessage[] = []
      // In a backlog, nearly all groups are hidden.
      const open: StoredMessage[][] = []
      for (const group of groups.values()) if ((group[0]?.visibleAt ?? 0) <= request.now) open.push(group)
      for (const group of fifo ? newGroupsFirst(open) : open) {
        if (taken.length >= request.max) break
        for (const message of [...group]) {
          if (taken.length >= request.max || message.visibleAt > request.now) break
          if (message.receiveCount >= (request.maxReceiveCount ?? Number.POSITIVE_INFINITY)) {
            remove(message)
            request.deadLetter?.(message)
            continue
          }
          hand(message, request)
          taken.push(message)
        }
      }
      return taken
    },
    delete: (handle, now) => {
      const message = find(handle)
      if (typeof message === 'string') return message
      if (fifo && message.visibleAt <= now) return 'expired'
      remove(message)
      return 'ok'
    },
    changeVisibility: (handle, visibilityMs, now) => {
      const message = find(handle)
      if (typeof message === 'string') return message
      if (fifo && message.visibleAt <= now) return 'expired'
      if (now + visibilityMs > (message.receivedAt ?? now) + LONGEST_INVISIBLE_MS) return 'too-long'
      message.visibleAt = now + visibilityMs
      return 'ok'
    },
    depth: (now) => {
      const hidden = all().filter((message) => message.visibleAt > now)
      const delayed = hidden.filter((message) => message.receiveCount === 0).length
      return { visible: all().length - hidden.length, invisible: hidden.length - delayed, delayed }
    },
    nextVisibleAt: (now) => {
      const times = all().flatMap((message) => (message.visibleAt > now ? [message.visibleAt] : []))
      return times.length === 0 ? undefined : times.reduce((first, time) => Math.min(first, time))
    },
    expire: (sentUntil) => {
      if (oldest > sentUntil) return
      for (const message of all()) if (message.sentAt <= sentUntil) remove(message)
      oldest = all().reduce((first, { sentAt }) => Math.min(first, sentAt), Number.POSITIVE_INFINITY)
    },
    purge: () => {
      for (const message of all()) remove(message)
    },
  }
}

/** A group that becomes visible again comes after groups that were never received. AWS does not promise this. */
function newGroupsFirst(groups: readonly StoredMessage[][]): StoredMessage[][] {
  const isNew = (group: readonly StoredMessage[]): boolean => group[0]?.receiveCount === 0
  return groups.filter(isNew).concat(groups.filter((group) => !isNew(group)))
}

/** SQS remembers a deduplication id for this time. */
export const DEDUPLICATION_MS = 5 * 60_000

/** Remembers a value for each id, for five minutes. */
type DeduplicationWindow<Value> = {
  readonly get: (key: string, now: number) => Value | undefined
  readonly set: (key: string, value: Value, now: number) => void
  readonly clear: () => void
}

export function createDeduplicationWindow<Value>(): DeduplicationWindow<Value> {
  const known = new Map<string, { readonly value: Value; readonly until: number }>()
  return {
    get: (key, now) => {
      const entry = known.get(key)
      return entry !== undefined && now <= entry.until ? entry.value : undefined
    },
    set: (key, value, now) => {
      known.delete(key)
      known.set(key, { value, until: now + DEDUPLICATION_MS })
      // A map keeps the order of insertion, so the oldest entries come first.
      for (const [old, { until }] of known) {
        if (until >= now) break
        known.delete(old)
      }
    },
    clear: () => known.clear(),
  }
}
