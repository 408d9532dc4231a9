import { isAbsolute, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { thrownMessage } from '../../base/errors.ts'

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

/** A stack frame, or the line above the code that Node.js quotes for a syntax error. */
const POSITION = /^(?:\s+at (?:async )?(?:.*? \()?)?((?:file:\/\/|\/|[A-Za-z]:\\).*?):(\d+(?::\d+)?)\)?$/gm
const NOT_THE_USERS = /[\\/]node_modules[\\/]/

/** Describes the error of a consumer's process: its message, its position in the user's code, and advice. */
export function describeError(error: unknown): string {
  const message = thrownMessage(error)
  // Only an error from a consumer's process has `childStack`.
  const position = positionIn(Object(Object(error).cause ?? error).childStack)
  const isNamed = position === undefined || message.includes(position)
  return withAdvice(isNamed ? message : message.replace(/$/m, () => ` (at ${position})`))
}

/** Returns the first position in a stack that is in the user's code, such as `shop.ts:3:9`. */
export function positionIn(stack = ''): string | undefined {
  const [, where = '', line] = [...stack.matchAll(POSITION)].find(([frame]) => !NOT_THE_USERS.test(frame)) ?? []
  const path = where.startsWith('file:') ? fileURLToPath(where) : where
  return isAbsolute(path) ? `${relative('', path)}:${line}` : undefined
}
