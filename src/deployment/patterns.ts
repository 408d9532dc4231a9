import type { Logger } from '../base/telemetry.ts'
import { type ConsumerDeclaration, emittedTypes, type RouteFilter } from './declaration.ts'

const WILDCARDS: readonly RegExp[] = [
  /\*/,
  // RabbitMQ, MQTT and NATS wildcards, which replace a whole segment, as in `order.#`.
  /(^|[./:])[#>+%?]($|[./:])/,
  // SQL and shell wildcards at the end of a segment, as in `order%`.
  /[%?]($|\.)/,
  // Regular expressions, and ranges such as [0-9].
  /^\^|\\[.dw]|\[\w-\w/,
  // Alternations, such as `{a,b}` or `(a|b)`.
  /\{.*,.*\}|\(.*\|.*\)|\..*\|.*\./,
]

/**
 * Returns the route sources and types that look like patterns, such as `order.*` or `{ prefix: 'order' }`. Routes only
 * match exact names, so these are probably mistakes.
 */
export function patternsInRoutes(routes: readonly RouteFilter[]): string[] {
  return patternsAmong(routes.flatMap(({ source = [], type = [] }) => [source, type].flat()))
}

/**
 * Returns the event types that look like patterns, such as `order.*`. Checks every type that a consumer or worker
 * handles, emits or ignores.
 */
export function patternsInHandlers({ handlers, ignore = [] }: ConsumerDeclaration): string[] {
  return patternsAmong([...handlers.flatMap(({ types }) => types), ...(emittedTypes(handlers) ?? []), ...ignore])
}

function patternsAmong(names: readonly unknown[]): string[] {
  const patterns = names.filter((name) => typeof name !== 'string' || WILDCARDS.some((form) => form.test(name)))
  return [...new Set(patterns.map((name) => (name instanceof RegExp ? String(name) : JSON.stringify(name))))]
}

export function describePattern(pattern: string): string {
  return `${pattern} looks like a pattern, but sources and types are compared literally. List each name instead.`
}

export function logPatterns(logger: Logger, patterns: readonly string[]): void {
  for (const pattern of patterns)
    logger.warn('a name looks like a pattern, but it is compared literally; list each name instead', { pattern })
}
