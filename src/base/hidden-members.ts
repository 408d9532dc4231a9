/**
 * Adds deprecated properties to a result. They are non-enumerable, so they do not appear in its JSON, in logs or in
 * equality checks.
 */
export function withNonEnumerable<Result extends object, Members extends object>(
  result: Result,
  members: Members,
): Result & Members {
  for (const name of Reflect.ownKeys(members))
    Object.defineProperty(result, name, { value: Reflect.get(members, name), writable: true, configurable: true })
  return result as Result & Members
}

const READS = [
  'at',
  'concat',
  'entries',
  'every',
  'filter',
  'find',
  'findIndex',
  'flatMap',
  'forEach',
  'map',
  'reduce',
  'slice',
  'some',
  Symbol.iterator,
] as const

/**
 * Makes the result of `ctx.commit` array-like, so that callers can also index and iterate it as if it were its `events`
 * array.
 */
export function alsoAsList<Result extends { readonly events: readonly unknown[] }>(result: Result): Result {
  const { events } = result
  const methods = Object.fromEntries(READS.map((name) => [name, (events[name] as () => unknown).bind(events)]))
  return withNonEnumerable(result, { ...events, ...methods, length: events.length })
}
