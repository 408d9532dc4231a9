import { OutboxError } from './errors.ts'

/** The oldest major version of Node.js on which this package runs. */
export const OLDEST_NODE = 26

/**
 * Throws `INVALID_USE` on an older Node.js. npm only warns of it, and a function's runtime is set elsewhere. Without
 * this check, a missing feature would throw a `TypeError` in the middle of a call.
 */
export function checkNodeVersion(): void {
  if (Number.parseInt(process.version.slice(1), 10) >= OLDEST_NODE) return
  throw new OutboxError(
    'INVALID_USE',
    `dynamodb-outbox needs Node.js ${OLDEST_NODE} or newer, but this is ${process.version}. On Lambda, set the function's runtime to nodejs${OLDEST_NODE}.x.`,
  )
}
