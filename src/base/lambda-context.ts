/**
 * These functions read the Lambda context defensively, because users' tests may pass `null`, `{}`, or a mock that
 * returns a value for every property.
 */

/** Returns the invocation's remaining time in milliseconds, or undefined if the context does not provide it. */
export function timeLeftIn(context: unknown): number | undefined {
  const ms = Object(context).getRemainingTimeInMillis?.()
  return Number.isFinite(ms) ? ms : undefined
}

/** Returns the hook that this package has attached to the Lambda context under `symbol`, if any. */
export function hookIn<Hook>(context: unknown, symbol: symbol): Hook | undefined {
  return symbol in Object(context) ? Object(context)[symbol] : undefined
}

/**
 * Environment variables that show that the process runs on Lambda. The test kit also sets
 * `AWS_LAMBDA_INITIALIZATION_TYPE` when it emulates Lambda in a child process (`processFunction`).
 */
const LAMBDA_VARIABLES = ['AWS_LAMBDA_RUNTIME_API', 'AWS_LAMBDA_INITIALIZATION_TYPE']

export function isOnLambda(): boolean {
  return LAMBDA_VARIABLES.some((name) => process.env[name])
}
