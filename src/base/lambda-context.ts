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
