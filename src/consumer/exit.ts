import { hookIn, isOnLambda } from '../base/lambda-context.ts'

/** The `Symbol.for` key under which a test can put a replacement for `process.exit` on the Lambda context. */
export const EXIT_HOOK_KEY = 'dynamodb-outbox.exit'

/** An exit hook that ends the invocation, but leaves the process running. */
export const KEEP_PROCESS = (): void => {}

function exitOf(context: object | undefined): (() => void) | undefined {
  return hookIn<() => void>(context, Symbol.for(EXIT_HOOK_KEY)) ?? (isOnLambda() ? () => process.exit(1) : undefined)
}

/** Whether the function's timeout ends this process, as on Lambda. In a server or a test runner, it does not. */
export function endsAtTimeout(context: object | undefined): boolean {
  const exit = exitOf(context)
  return exit !== undefined && exit !== KEEP_PROCESS
}

/**
 * Returns a function that calls `flush` and exits the process. Returns undefined outside Lambda, where exiting would
 * kill a test runner or a server.
 */
export function exitOnLambda(context: object | undefined, flush?: () => void): (() => void) | undefined {
  const exit = exitOf(context)
  if (exit === undefined) return undefined

  return () => {
    try {
      flush?.()
    } finally {
      exit()
    }
  }
}
