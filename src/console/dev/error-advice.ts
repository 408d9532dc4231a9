const EXPORTS = 'createConsumer|on|permanentError|retryLater|createOutbox|defineEvent'
const MISSING_TABLE =
  'A table is missing. Start this command with --table name=key for each table of your handlers. Do not create an outbox or ledger table: set `tableName` to `process.env.OUTBOX_TABLE ?? <name>` for the outbox, and to `process.env.LEDGER_TABLE ?? <name>` for the ledger. If your client has its own `endpoint`, it uses another database: remove that option, or set DYNAMODB_ENDPOINT to it.'
const HINTS: readonly (readonly [error: RegExp, hint: string])[] = [
  [/ResourceNotFoundException/, MISSING_TABLE],
  [/QueueDoesNotExist/, 'A queue is missing. Start this command with --queue name for each queue of your app.'],
  [
    new RegExp(`(^|: |\\(0 ?, \\w+\\.)(${EXPORTS})\\)? is not a function|export named '(${EXPORTS})'`),
    'Import createConsumer, on and permanentError from dynamodb-outbox/consumer, and createOutbox and defineEvent from dynamodb-outbox.',
  ],
]

/** Appends advice to an error message that matches a common mistake. */
export function withAdvice(error: string): string {
  return [error, ...HINTS.flatMap(([pattern, hint]) => (pattern.test(error) ? [hint] : []))].join('\n')
}

/** Returns advice for a missing ledger table, which a consumer logs instead of throwing. */
export function adviceForLog(output: string): string | undefined {
  return /ledger unavailable.*ResourceNotFoundException/.test(output) ? MISSING_TABLE : undefined
}
