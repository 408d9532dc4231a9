/**
 * Problems that users of similar systems have reported. Each title says what a correct system does. At least one test
 * proves each case, and names it: `it('title', proves('stored-by-retry'), …)`. `test:source` writes the outcome to
 * `.vitest/cases.md` and fails if a case has no passing test.
 */
const TITLES = {
  Enqueue: {
    'job-runs-again': 'A job that runs again after its first run has committed writes nothing twice',
    'item-forms': 'Items can have native values or AttributeValues. Mixing them is an error',
    'stored-by-retry': 'A retry recognizes its own row if the first call was applied: success',
    'token-expired': 'A retry after its token has expired succeeds if all rows are its own, and fails if one is not',
    'transaction-in-progress': 'A retry waits for a transaction that is still running, with the same token',
    'cancelled-retried': "A canceled transaction is retried, with a limit. Reasons name the caller's own item",
    'transaction-limits': '101 actions, 4 MB + 1 and 400 KB + 1 are refused before sending, with the calculation',
    'two-actions-one-item': 'Two actions for one item, or different events with one key, are refused before sending',
    'no-silent-exit': 'No write can leave the transaction without an error',
    'key-already-stored': 'A stored event with equal data is a duplicate. With other data, it is a conflict',
    'commit-reported-as-error': 'If a commit is reported as an error, the rows are read to find out',
    'interleaved-in-group': 'Two transactions of a group at once are ordered by the sequence, never by a clock',
  },
  Payload: {
    'json-semantics': 'undefined, 1.23e40, 1e-7 and integers over 2^53 are stored like in JSON, byte for byte',
    'not-json': 'BigInt, Set, Map, class instance, NaN, Infinity and cycles are refused with the path of the value',
    'odd-characters': 'Control characters, U+FFFE, U+FFFF, lone surrogates and emoji arrive as they were sent',
    'empty-payload': 'An empty object, an empty string and null are delivered',
    'undecodable-row': 'If one row cannot be decoded, only this row becomes dead',
    'every-field-survives': 'Every field stays the same in table, relay, consumer, dead-letter queue and redrive',
  },
  Sending: {
    'entry-ids': 'Ids with : / # or 81 characters are sent, because the ids in a batch request are indexes',
    'request-limits': 'Requests are split at ten entries or 1 MiB in all, in UTF-8 bytes with attributes',
    'few-attributes': 'This package adds at most two message attributes',
    'entry-refused-in-200': 'An entry that was refused in a 200 answer is never marked, and its reason is kept',
    'later-chunk-throws': 'If a later request throws, events that earlier requests have sent stay accepted',
    'group-never-overtaken': 'No later event of a group is accepted after an earlier one was refused',
    'ids-on-every-path': 'Group and deduplication id are always sent, also for dead letters and redrives',
    'no-message-delay': 'Delays are in the row or in the visibility timeout, never in the delay of a message',
  },
  'Relay, sweep, lease': {
    'sweep-reads-pending-only': 'With 100,000 relayed rows and 10 pending ones, a sweep pays for about 10 rows',
    'grace-period': 'The sweeper does not touch new rows while the relay sends them. A duplicate changes nothing',
    'relay-dies-before-marking': 'If a relay crashes before marking, the row is swept soon and has one effect',
    'oldest-pending-age': 'The age of the oldest pending row is a metric, so that you see a stopped relay',
    'many-relays-at-once': 'Several relays and sweepers at the same time keep the order, and duplicates are removed',
    'refused-for-content': 'A row that is refused for its content becomes dead, in the order of its group',
    'sqs-down-for-an-hour': 'If SQS is down for an hour, no row becomes dead, and all are delivered afterwards',
    'slow-send': 'One slow request delays only its own group',
    'worker-last-attempt': 'If a worker crashes in the last attempt, the next worker dead-letters the event',
  },
  Stream: {
    'records-shuffled': 'Records of one transaction can come in any order, because the order comes from the table',
    'records-dropped-or-doubled': 'If records are dropped, doubled or replayed, no event is lost or doubled',
    'not-an-insert': 'MODIFY, REMOVE, expiry, updates without a change and other rows are not published',
    'hint-before-row': 'A stream record that comes before its row can be read is not skipped',
    'poison-record': 'A record that cannot be read does not block its shard',
    'torn-query': 'If a Query returns a row but not the one before it, that one is read and sent first',
    'crossed-destinations': 'Row 5 stays pending until the destination that refused row 4 has accepted it',
    'one-destination-down': 'If one destination is down for days, the other one gets each event once',
    'outage-of-permission': 'A missing permission, disabled key or missing queue makes no event a dead letter',
    'stream-from-the-start': 'If a day of records comes again, old rows are read first, and relayed rows are not sent',
    'sweeper-killed': 'A sweeper that is killed in the middle of a page uses up no attempt, and the next run continues',
    'long-group': 'A group of 20,000 pending rows is sent in order, and is never read as a whole',
  },
  Consumer: {
    'late-worker': 'A late worker that finishes or fails after a takeover changes nothing',
    'timeout-mid-handler': 'If a function times out, its event is retried within seconds after the lease has ended',
    'duplicate-while-running': 'A duplicate that comes while the first one is running waits, and uses up no attempt',
    'one-failure-in-batch': 'After a failure, other groups finish. Later events of the same group wait',
    'permanent-error': 'A permanent error goes straight to the dead-letter queue, once',
    'consumer-cannot-start': 'If a consumer is throttled or cannot start, its messages wait for it',
    'commit-is-one': '`ctx.commit` writes the effect and the ledger row in one transaction',
    'handler-outlives-visibility': 'If a handler outlives the visibility timeout, the next delivery waits',
    'two-handlers-one-fails': 'If one of two handlers of a message fails, only this one runs again',
    'ledger-unreachable': 'If the ledger does not answer, nothing runs, and no attempt is used up',
    'crashing-neighbor': 'A handler that crashes the process is dead-lettered. Events beside it use up no attempt',
    'crash-while-dead-lettering': 'A crash while dead-lettering causes no second round and no endless copies',
    'dead-while-other-retries': 'A dead handler does not run again while another handler of the message is retried',
    'two-dead-of-one-message': 'If two handlers of a message become dead, the dead-letter queue gets two copies',
    'claim-answer-lost': 'A process recognizes its own claim if the answer was lost',
    'commit-landed-handler-throws': 'If a commit succeeds and then the handler throws, the event is done',
    'signal-ignored': 'If a handler ignores its abort signal, no second run starts beside it',
    'same-handler-name': 'If two consumers have a handler of the same name, both run',
    'unhandled-type': 'An event of a type without a handler is dead-lettered, unless the type is ignored',
    'key-again-after-expiry': 'A key that is used again after its row has expired is a new event',
    'replay-to-done-handler': 'A replay that names a handler runs only this handler again',
    'swallowed-commit-failure': 'If a handler ignores a failed `ctx.commit`, the event is retried and not done',
    'follow-up-exists': "A new event that exists already never cancels the handler's commit",
    'outage-of-13-days': 'After an outage of 13 days, nothing is dead-lettered and everything is handled',
    'new-type-in-canary': 'While an old and a new version of a consumer both run, a new type waits for the new version',
    'own-format': 'A queue with the messages of other programs is handled without changes',
    'event-bridge-wrapped': 'An event in an EventBridge envelope is unwrapped, and keeps its id',
  },
  'Dead letters and retention': {
    'redrive-within-dedup': 'A redrive within five minutes of the first send is delivered, with the same id',
    'console-redrive': 'A redrive from the AWS console starts a new round of the handler that it names',
    'ttl-unit': 'Expiry times are in seconds',
    'ledger-retention': 'A ledger that is kept for a shorter time than queue and dead-letter queue together is refused',
    'no-ttl-on-pending': 'A pending or dead row never expires',
    'operate-dead-letters': 'Operators can see, group, redrive and discard dead letters',
  },
} as const

type Titles = typeof TITLES
export type CaseId = { [Area in keyof Titles]: keyof Titles[Area] }[keyof Titles] & string

export const CASES = Object.entries(TITLES).flatMap(([area, titles]) =>
  Object.entries(titles).map(([id, title]) => ({ id: id as CaseId, area, title })),
)

declare module 'vitest' {
  // biome-ignore lint/style/useConsistentTypeDefinitions: only an interface can be merged
  interface TaskMeta {
    /** Cases that this test proves. */
    proves?: readonly CaseId[]
  }
}

/** Test options that name the cases a test proves: `it('title', proves('slow-send'), async () => …)`. */
export function proves(...ids: readonly CaseId[]): { meta: { proves: readonly CaseId[] } } {
  return { meta: { proves: ids } }
}
