import { hookIn, isOnLambda } from '../base/lambda-context.ts'

/** The name of a symbol. Under it, a test puts a function into the context of an invocation, which stands for the exit. */
export const EXIT = 'dynamodb-outbox.exit'

/**
 * A function that calls `flush`, and ends the process. Undefined outside Lambda: a test runner or a server must live on.
 */
export function exitOnLambda(context: object | undefined, flush?: () => void): (() => void) | undefined {
  const exit = hookIn<() => void>(context, Symbol.for(EXIT)) ?? (isOnLambda() ? () => process.exit(1) : undefined)
  if (exit === undefined) return undefined
  return () => {
    try {
      flush?.()
    } finally {
      exit()
    }
  }
}
