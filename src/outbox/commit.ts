import type { Cancel, Event, EventKey, NewEvent } from '../event/event.ts'
import type { RowKey } from '../table/row.ts'
import type { AttributeWrite, ClientKind, ClientWrite, InternalWrite, SendTransaction } from './item-forms.ts'

/**
 * What to do if an event with the same key and content is stored already. `cancel`: write nothing, so the key makes the
 * whole call idempotent. `commit`: write everything else.
 */
export type OnExisting = 'cancel' | 'commit'

/** One transaction: your own writes, conditions on this package's tables, and events. */
export type CommitRequest = {
  /** Your own actions, in the form of your client. */
  readonly writes: readonly ClientWrite[]
  /**
   * Conditional actions on tables of this package, such as marking a ledger row as done. If one fails, nothing is
   * written, and the outcome is `guard-failed`.
   */
  readonly guards?: readonly InternalWrite[]
  /**
   * Returns `guards` again, for guards that store which events the transaction writes. `lastDeliverAt`: when the last
   * of them fires, in ms since 1970.
   */
  readonly guardsFor?: (written: readonly WrittenEvent[], lastDeliverAt?: number) => readonly InternalWrite[]
  readonly events: readonly NewEvent[]
  /** The event whose handler commits. Its own timer is set again only if nobody has moved or cleared it. */
  readonly handled?: Pick<Event, 'id' | 'source' | 'timer'>
  /** Events with `deliverAt` to cancel in the same transaction. */
  readonly cancels?: readonly Cancel[]
  readonly onExisting: OnExisting
  /**
   * Until when conflicts, throttling and taken numbers are retried: ms of the clock, at most 2 minutes from now.
   * Default: 25 tries, about 5 s.
   */
  readonly deadline?: number
  /** Sends the request, for frameworks that must send it themselves. Default: your client sends it. */
  readonly send?: SendTransaction
  /** @deprecated Give an event a `key` instead. The `ClientRequestToken` of the first request, 1–36 characters. */
  readonly token?: string
}

/** The names of an event that a transaction writes. */
export type WrittenEvent = Pick<Event, 'id' | 'source' | 'type' | 'key' | 'group' | 'sequence'>

/** The result for one event of a call. */
export type EnqueuedEvent = {
  /** The event's id. Missing only if its state is `skipped` or `superseded`. */
  readonly id?: string
  /** False: it was stored before, by an earlier call or by an equal event in this one, or it was left out. */
  readonly inserted: boolean
  /** The number of the event in its group. */
  readonly sequence?: number
  /**
   * The state of the stored event. Only a `pending` or `waiting` (scheduled) one is still to be sent. `stored`: a
   * duplicate in a group, whose row was not read. `skipped`: the call was a duplicate or a replay. `superseded`: a
   * handler set its own timer, which was moved or cleared after it fired.
   */
  readonly state?: 'pending' | 'waiting' | 'relayed' | 'dead' | 'canceled' | 'stored' | 'skipped' | 'superseded'
  /** The stored time of a scheduled event, as RFC 3339 text. For a duplicate, this is the time of the first call. */
  readonly deliverAt?: string
  /** Only if a timer was set: what has become of its previous event. `unknown`: there was none. */
  readonly previous?: Exclude<CancelResult['status'], 'skipped'>
}

/** The result for one cancel of a call. */
export type CancelResult = Cancel & {
  /**
   * `canceled`: the event is never delivered. `too-late`: it waits no longer, or never did. `unknown`: it was never
   * written, or so long ago that it is not remembered. `skipped`: not applied, in a duplicate call or a replay.
   */
  readonly status: 'canceled' | 'too-late' | 'unknown' | 'skipped'
}

/** The result for all events of a call. */
export type CommitResult = {
  /** One for each event, in the same order. */
  readonly events: readonly EnqueuedEvent[]
  /** One for each cancel, in the same order. Missing if the call has none. */
  readonly cancels?: readonly CancelResult[]
  /** The events of all cancels that were `too-late`. One that is not listed can also be `unknown`, so prefer `cancels`. */
  readonly tooLate: readonly EventKey[]
}

type Unproven = {
  /** Only if a request with guards got no answer: its result, in case a guard's item shows that it was applied. */
  readonly ifApplied?: CommitResult
}

/**
 * The outcome of a transaction. Only `committed` means that this call has written something. After `unknown`, it may
 * have. After all others, it has written nothing.
 */
export type CommitOutcome =
  | ({ readonly status: 'committed' } & CommitResult)
  /** Every event with a key is stored already, with the same content: an earlier call did this work. */
  | ({ readonly status: 'duplicate' } & CommitResult)
  /**
   * The key of an event is stored with other content, or its `sequence` is taken. Or, with `cancel`, the call has both
   * new events and duplicates. `reason`: what to change.
   */
  | { readonly status: 'conflict'; readonly reason: string }
  /** The condition of `guards[index]` failed. `item`: what is stored there, with native values. */
  | ({
      readonly status: 'guard-failed'
      readonly index: number
      readonly item?: Readonly<Record<string, unknown>>
    } & Unproven)
  /** The condition of `writes[index]` failed. `item`: what is stored there, if the write asked for `ALL_OLD`. */
  | { readonly status: 'condition-failed'; readonly index: number; readonly item?: unknown; readonly cause: unknown }
  /** Conflicts, throttling or taken numbers went on until the retries were used up. `reason`: the AWS code. */
  | { readonly status: 'busy'; readonly reason: string; readonly cause: unknown }
  /**
   * Refused, but it may succeed later: permission, missing table, credentials. `reason`: name of the AWS error.
   * `advice`: what to do.
   */
  | { readonly status: 'unavailable'; readonly reason: string; readonly advice: string; readonly cause: unknown }
  /**
   * DynamoDB did not answer, and no row proves that the transaction was applied. `advice`: the cause, if it is known.
   */
  | ({ readonly status: 'unknown'; readonly advice: string; readonly cause: unknown } & Unproven)

/**
 * An outbox from `createOutbox`, as a consumer or worker takes it.
 *
 * Its `commit` throws only if the request is wrong (`INVALID_EVENT`, `INVALID_TRANSACTION`, `INVALID_SETTING`,
 * `INVALID_USE`). Then nothing was written.
 * @opaque
 */
export type Committer = {
  /** Which of the two clients it uses. @hidden */
  readonly kind: ClientKind
  /** Writes a transaction and returns the outcome. `transact` is easier to use. @hidden */
  readonly commit: (request: CommitRequest) => Promise<CommitOutcome>
}

/** Access to DynamoDB: what differs between the two clients, and the reads that writing needs. */
export type Session = {
  readonly kind: ClientKind
  /** Region of the client. */
  readonly region: () => Promise<string>
  /**
   * Converts an action of the caller to DynamoDB's own form, to check and send it. Throws if a value cannot be
   * converted.
   */
  readonly toAttributes: (write: ClientWrite) => AttributeWrite
  /** Converts an action of this package to the form of the client. */
  readonly fromOwn: (action: InternalWrite) => ClientWrite
  /** Converts the old item of a failed condition to the form of the client. It may have this form already. */
  readonly toClientForm: (item: Readonly<Record<string, unknown>>) => unknown
  readonly send: (input: { TransactItems: AttributeWrite[]; ClientRequestToken: string }) => Promise<unknown>
  /**
   * Reads from the outbox table whose rows these are, in one snapshot. The result has the order of the keys, and
   * undefined where there is no row. Rejects while a transaction is writing one of them.
   */
  readonly readRows: (
    tableName: string,
    keys: readonly RowKey[],
  ) => Promise<readonly (Readonly<Record<string, unknown>> | undefined)[]>
  /** These two give the `advice` of an outcome. Without them, it is empty. Without `attempt`, a read before it has failed. */
  readonly explainRefusal?: (
    error: unknown,
    call: { readonly request: CommitRequest; readonly tableName: string },
    attempt?: { readonly actions: readonly { readonly holds: string; readonly write: object }[] },
  ) => Promise<string>
  readonly explainSilence?: (error: unknown) => string
  /** The highest number of a group, undefined if the group is empty. A consistent read that costs one read unit. */
  readonly highestSequence: (tableName: string, pk: string) => Promise<number | undefined>
}
