/** Something that needs attention. */
export type Concern = {
  readonly kind:
    | 'no-sweeper'
    | 'sweeper'
    | 'overdue'
    | 'retrying'
    | 'late'
    | 'dead'
    | 'held'
    | 'paused'
    | 'queue'
    | 'filling'
    | 'stuck'
    | 'unaccounted'
    | 'unread'
  readonly text: string
  /** Only for `queue` and `stuck`: the name of the consumer. */
  readonly consumer?: string
  /** In ms since 1970. */
  readonly since?: number
  /** What to run next, without `dynamodb-outbox` in front. */
  readonly command?: string
}
