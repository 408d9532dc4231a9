/**
 * The log messages that say how a handler call has ended. The `dev` command hides these lines, because it prints each
 * result itself.
 */
export const RESULT_LOGS = {
  failed: 'handler failed',
  waits: 'event waits; no attempt is used up',
  dead: 'event became a dead letter',
} as const

/** Logged for an event that waits in a held group. */
export const HELD_LOG = 'the group is held behind a dead letter; redrive or discard it'
