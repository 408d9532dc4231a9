import { hash } from 'node:crypto'
import { isText } from '../base/options.ts'
import { type ConsumerOutline, handlerNames } from './declaration.ts'

/** Maps each handler name to the event types that it subscribes to or emits: `{ 'shipping/ship': ['order.paid'] }`. */
export type DeclaredTypes = Readonly<Record<string, readonly string[]>>

/**
 * The space for handler names and event types in a consumer's SSM parameter. Its other fields use up to 1,300 of the
 * 4,096 bytes allowed.
 */
const MAX_BYTES = 2700

/**
 * Returns each handler's event types for the consumer's SSM parameter, so that the CLI knows them before the first
 * event arrives. Returns undefined if SSM might reject the value, because this optional data must never fail a
 * deployment.
 */
export function declaredTypes(outline: ConsumerOutline): DeclaredTypes | undefined {
  const takes = byHandler(outline, ({ types }) => types)
  return fits([Object.keys(takes), takes]) ? takes : undefined
}

/** Longer names may leave no room in the parameter for optional fields, which must never make a deployment fail. */
const MAX_NAME_BYTES_WITH_EXTRAS = 3000

const hasRoom = (outline: ConsumerOutline): boolean => fits(handlerNames(outline), MAX_NAME_BYTES_WITH_EXTRAS)

/** The consumer's `decodeFirst` option for its SSM parameter. Undefined if the parameter may have no room for it. */
export function declaredDecodeFirst(outline: ConsumerOutline): boolean | undefined {
  return hasRoom(outline) ? outline.decodeFirst : undefined
}

/** Replaces types that do not fit into the parameter. With it, the CLI can tell whether the deployed version has run. */
export function declaredHash(outline: ConsumerOutline): string | undefined {
  return hasRoom(outline) && declaredTypes(outline) === undefined ? hashOfTypes(outline) : undefined
}

/** A STORED FORMAT: deployed SSM parameters contain it. It does not depend on the order of handlers and types. */
export function hashOfTypes(outline: ConsumerOutline): string {
  const takes = byHandler(outline, ({ types }) => types)
  return hash('sha256', JSON.stringify(takes, Object.keys(takes).sort()), 'hex').slice(0, 10)
}

/** Like {@link declaredTypes} for `emits`, if there is room left. Undefined if no handler declares a type. */
export function declaredEmits(outline: ConsumerOutline): DeclaredTypes | undefined {
  const emits = byHandler(outline, ({ emits = [] }) => emits)
  return Object.keys(emits).length > 0 && fits([handlerNames(outline), declaredTypes(outline), emits])
    ? emits
    : undefined
}

function byHandler(
  { name, handlers }: ConsumerOutline,
  typesOf: (handler: ConsumerOutline['handlers'][number]) => readonly string[],
): DeclaredTypes {
  const types: Record<string, readonly string[]> = {}
  for (const handler of handlers.filter((one) => typesOf(one).length > 0)) {
    const key = `${name}/${handler.name}`
    types[key] = [...new Set([...(types[key] ?? []), ...typesOf(handler)])].sort()
  }
  return types
}

function fits(content: unknown, maxBytes = MAX_BYTES): boolean {
  const text = JSON.stringify(content)
  return Buffer.byteLength(text) <= maxBytes && !text.includes('{{')
}

export function isDeclaredTypes(value: unknown): value is DeclaredTypes {
  const isList = (types: unknown): boolean => Array.isArray(types) && types.every(isText)
  return typeof value === 'object' && value !== null && Object.values(value).every(isList)
}
