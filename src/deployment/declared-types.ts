import { isText } from '../base/options.ts'
import type { ConsumerOutline } from './declaration.ts'

/** The types that each declared handler takes, by its name: `{ 'shipping/ship': ['order.paid'] }`. */
export type DeclaredTypes = Readonly<Record<string, readonly string[]>>

/** The parameter also lists the handlers, and its other names take up to 1,300 of its 4,096 bytes. */
const MAX_BYTES = 2700

/**
 * For a consumer's SSM parameter, so that the map has them before the first event. Undefined if SSM might refuse them,
 * because they must never make a deployment fail.
 */
export function declaredTypes({ name, handlers }: ConsumerOutline): DeclaredTypes | undefined {
  const takes: Record<string, readonly string[]> = {}
  for (const handler of handlers) {
    const key = `${name}/${handler.name}`
    takes[key] = [...new Set([...(takes[key] ?? []), ...handler.types])].sort()
  }
  const text = JSON.stringify([Object.keys(takes), takes])
  return Buffer.byteLength(text) > MAX_BYTES || text.includes('{{') ? undefined : takes
}

export function isDeclaredTypes(value: unknown): value is DeclaredTypes {
  const isList = (types: unknown): boolean => Array.isArray(types) && types.every(isText)
  return typeof value === 'object' && value !== null && Object.values(value).every(isList)
}
