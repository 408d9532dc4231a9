/**
 * The fraction of the queue's retention period after which an unfinished event is dead-lettered. The remainder (17
 * hours of 14 days) leaves time to process the messages behind it.
 */
export const MAX_RETENTION_FRACTION = 0.95
