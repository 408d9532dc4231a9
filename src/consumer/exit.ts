import { hookIn, isOnLambda } from '../base/lambda-context.ts'

/** The `Symbol.for` key under which a test can put a replacement for `process.exit` on the Lambda context. */
export const EXIT_HOOK_KEY = 'dynamodb-outbox.exit'

/**
 * Returns a function that calls `flush` and exits the process. Returns undefined outside Lambda, where exiting would
 * kill a test runner or a server.
 */
export function exitOnLambda(context: object | undefined, flush?: () => void): (() => void) | undefined {
  const exit =
    hookIn<() => void>(context, Symbol.for(EXIT_HOOK_KEY)) ?? (isOnLambda() ? () => process.exit(1) : undefined)
  if (exit === undefined) return undefined

  return () => {
    try {
      flush?.()
    } finally {
      exit()
    }
  }
}
