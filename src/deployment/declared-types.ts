import { isText } from '../base/options.ts'
import { type ConsumerOutline, handlerNames } from './declaration.ts'

/** The types that each declared handler takes or emits, by its name: `{ 'shipping/ship': ['order.paid'] }`. */
export type DeclaredTypes = Readonly<Record<string, readonly string[]>>

/** The parameter also lists the handlers, and its other names take up to 1,300 of its 4,096 bytes. */
const MAX_BYTES = 2700

/**
 * For a consumer's SSM parameter, so that the CLI knows them before the first event. Undefined if SSM might refuse them,
 * because they must never make a deployment fail.
 */
export function declaredTypes(outline: ConsumerOutline): DeclaredTypes | undefined {
  const takes = byHandler(outline, ({ types }) => types)
  return fits([Object.keys(takes), takes]) ? takes : undefined
}

/** The same for `emits`, if there is room left. Undefined if no handler declares a type. */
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

function fits(content: unknown): boolean {
  const text = JSON.stringify(content)
  return Buffer.byteLength(text) <= MAX_BYTES && !text.includes('{{')
}

export function isDeclaredTypes(value: unknown): value is DeclaredTypes {
  const isList = (types: unknown): boolean => Array.isArray(types) && types.every(isText)
  return typeof value === 'object' && value !== null && Object.values(value).every(isList)
}
