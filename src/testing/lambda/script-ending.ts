/* Why has a child process ended that runs a user's file? Its exit code alone names neither the reason nor the line. */

/** What a script reports as its process ends. A process that a signal ends reports nothing. */
export type Ending = {
  /** The error that nothing has caught. Absent if the code has called `process.exit`. */
  readonly uncaught?: string
  /** The stack of that error, or of that call. */
  readonly stack: string
}

/**
 * Code that sends `{ ending }` with `sendToParent`, and defines `describeThrown(value)`. A failed connection often has
 * its reason only in `cause` or `errors`.
 */
export const REPORT_ENDING = `
const describeThrown = (value, depth = 0) => {
  if (typeof value === 'string') return value
  const text = String(value?.message || (value instanceof Error ? value.name : require('node:util').inspect(value)))
  const causes = depth < 3 ? [value?.cause ?? [], value instanceof AggregateError ? value.errors : []].flat() : []
  const added = causes.map((cause) => describeThrown(cause, depth + 1)).filter((cause) => !text.includes(cause))
  return [text, ...added].join('\\nCaused by: ')
}
let lastUncaught
process.on('uncaughtExceptionMonitor', (error) => {
  lastUncaught = { uncaught: describeThrown(error), stack: String(error?.stack) }
  setImmediate(() => { lastUncaught = undefined })
})
process.on('exit', () => sendToParent({ ending: lastUncaught ?? { stack: String(new Error().stack) } }, () => {}))
`
