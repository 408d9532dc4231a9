/*
 * STORED FORMATS. These texts are parts of failure reasons in the ledger and in the outbox table, and code recognizes
 * them there. Rows of earlier releases contain them too, so never reword one.
 */

/** Begins the reason of an event that waits because of an outage or a conflict. */
export const WAITS_BECAUSE = 'waits because of '
/** Ends the message of the error with which a handler times out. */
export const TIMEOUT_SUFFIX = '(timeoutSeconds)'
/** Separates an error from its root cause. */
export const CAUSED_BY = '; caused by '
/** Ends an error that was shortened to make room for its root cause. */
export const SHORTENED = '…'
/** Follows the handler's name in the reason of a worker's dead row. */
export const AFTER_HANDLER = ': '
