import { isDeepStrictEqual } from 'node:util'
import { isObject, isPlain } from './members.ts'

/**
 * Like `structuredClone`, but the copy has the classes of this realm. Under Jest, `structuredClone` creates objects
 * outside the test's sandbox, so they fail `instanceof Array` and `toStrictEqual`. The entries of a Map or Set still do.
 */
export function cloneInRealm<Value extends object>(value: Value): Value {
  const copy = structuredClone(value)
  if (isPlain(copy)) return copy

  const objects = new Set<object>([copy])
  // The loop also visits what it adds.
  for (const object of objects) {
    const ownClass: unknown = Reflect.get(globalThis, Object.getPrototypeOf(object).constructor.name)
    if (typeof ownClass === 'function') Object.setPrototypeOf(object, ownClass.prototype)
    if (!ArrayBuffer.isView(object)) for (const member of Object.values(object).filter(isObject)) objects.add(member)
  }
  return copy
}

/** Returns an equal copy, or the value itself if it contains something that cannot be cloned, such as a class instance. */
export function cloneIfPossible(value: unknown): unknown {
  try {
    const { copy } = cloneInRealm({ copy: value })
    return isDeepStrictEqual(copy, value) ? copy : value
  } catch {
    // `structuredClone` throws for a function.
    return value
  }
}
