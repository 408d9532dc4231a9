import { expandSettings, fromEnvironment } from './settings.ts'

/*
 * A stack imports the file of a consumer for its options, and has none of its variables. So a factory does not throw for a
 * missing variable. What it returns reads the variable when it is first used.
 */

/** The same in each copy of this package. */
const READ = Symbol.for('dynamodb-outbox.read-variable')

type Missing = {
  /** The option that was left out, and the variable that stands for it. */
  readonly option: string
  readonly variable: string
  /** A valid value. With it, `create` checks the other options at once. What it creates then is never called. */
  readonly example: string
  /** The functions that return no promise, and so must throw instead of rejecting. */
  readonly synchronous?: readonly string[]
}

/**
 * Calls `create` with the value of a variable: now if it is set, and otherwise at the first use of the result. If it is
 * still missing then, that use fails with `INVALID_SETTING`, and the next one looks again.
 */
export function withVariable<Made extends object>(missing: Missing, create: (value: string) => Made): Made {
  const value = expandSettings()[missing.variable]
  if (value) return create(value)
  let made: Made | undefined
  const read = (): Made => {
    made ??= create(fromEnvironment(missing.option, missing.variable))
    return made
  }
  return Object.assign(forward(create(missing.example), read, missing), { [READ]: read })
}

/** An object with the members of `shape`, which passes each use on to what `read` returns. */
function forward<Made extends object>(shape: Made, read: () => Made, missing: Missing): Made {
  const members = Object.entries(shape).map(([name, member]): [string, PropertyDescriptor] => {
    const get = () => Reflect.get(read(), name) as never
    const call = (...given: unknown[]): unknown => {
      try {
        get()
      } catch (error) {
        if (missing.synchronous?.includes(name)) throw error
        return Promise.reject(error)
      }
      return Reflect.apply(get(), undefined, given)
    }
    const plain = (value: unknown): [string, PropertyDescriptor] => [
      name,
      { value, enumerable: true, writable: true, configurable: true },
    ]
    if (member === missing.example) return [name, { get, enumerable: true, configurable: true }]
    if (typeof member === 'object' && member !== null) return plain(forward(member, get, missing))
    return plain(typeof member === 'function' ? call : member)
  })
  return Object.defineProperties({} as Made, Object.fromEntries(members))
}

/** Whether one of these was made while its variable was missing. */
export function lacksVariable(...parts: readonly (object | undefined)[]): boolean {
  return parts.some((part) => part !== undefined && READ in part)
}

/**
 * Throws `INVALID_SETTING` if one of these still lacks its variable. Call it before a handler runs: inside the handler, the
 * error would use up its attempts.
 */
export function readVariables(...parts: readonly (object | undefined)[]): void {
  for (const part of parts) Reflect.get(Object(part), READ)?.()
}
