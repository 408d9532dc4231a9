/** Reads Lambda's context. Tests pass anything for it: `null`, `{}`, or a mock that has every member. */

/** The time that the invocation has left, in ms. Undefined if the context does not say. */
export function timeLeftIn(context: unknown): number | undefined {
  const ms = Object(context).getRemainingTimeInMillis?.()
  return Number.isFinite(ms) ? ms : undefined
}

/** What this package has put into the context under this symbol. */
export function hookIn<Hook>(context: unknown, symbol: symbol): Hook | undefined {
  return symbol in Object(context) ? Object(context)[symbol] : undefined
}

/** Lambda sets these variables. `processFunction` of the test kit sets the second one. */
const LAMBDA_VARIABLES = ['AWS_LAMBDA_RUNTIME_API', 'AWS_LAMBDA_INITIALIZATION_TYPE']

export function isOnLambda(): boolean {
  return LAMBDA_VARIABLES.some((name) => process.env[name])
}
