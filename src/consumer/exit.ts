import { hookIn } from '../base/lambda-context.ts'

/** Lambda sets these variables. `processFunction` of the test kit sets the second one. */
const LAMBDA_VARIABLES = ['AWS_LAMBDA_RUNTIME_API', 'AWS_LAMBDA_INITIALIZATION_TYPE']

/** The name of a symbol. Under it, a test puts a function into the context of an invocation, which stands for the exit. */
export const EXIT = 'dynamodb-outbox.exit'

/**
 * A function that calls `flush`, and ends the process. Undefined outside Lambda: a test runner or a server must live on.
 */
export function exitOnLambda(context: object | undefined, flush?: () => void): (() => void) | undefined {
  const isLambda = LAMBDA_VARIABLES.some((name) => process.env[name])
  const exit = hookIn<() => void>(context, Symbol.for(EXIT)) ?? (isLambda ? () => process.exit(1) : undefined)
  if (exit === undefined) return undefined
  return () => {
    try {
      flush?.()
    } finally {
      exit()
    }
  }
}
