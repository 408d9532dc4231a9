/**
 * The log messages that say how a handler call has ended. The `dev` command hides these lines, because it prints each
 * result itself.
 */
export const RESULT_LOGS = {
  failed: 'handler failed',
  waits: 'event waits; no attempt is used up',
  dead: 'event became a dead letter',
} as const
