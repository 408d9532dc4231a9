import { expandSettings, fromEnvironment } from './settings.ts'

/*
 * Reads environment variables lazily. A CDK stack imports a consumer's file to get its options, and the Lambda
 * function's variables are not set at that time. So functions such as `createLedger` must not throw if a variable is
 * missing. They return an object that reads the variable on first use.
 */

/**
 * The property under which a lazily configured object keeps the function that reads its environment variable.
 * `Symbol.for` makes it work across multiple copies of this package.
 */
const READ = Symbol.for('dynamodb-outbox.read-variable')

type OmittedOption = {
  /**
   * The name of the option that the user has omitted, such as `tableName`. `variable` is the environment variable that
   * supplies its default.
   */
  readonly option: string
  readonly variable: string
  /**
   * A valid dummy value for the missing environment variable. `withVariable` builds a throwaway object with it, so that
   * mistakes in the other options are reported immediately.
   */
  readonly example: string
  /**
   * The names of the synchronous methods, which must throw rather than reject if the environment variable is missing.
   */
  readonly synchronous?: readonly string[]
}

/**
 * Calls `create` with an environment variable's value: immediately if it is set, otherwise lazily when the result is
 * first used. If the variable is still missing then, that use fails with `INVALID_SETTING`, and the next use checks
 * again.
 */
export function withVariable<Made extends object>(missing: OmittedOption, create: (value: string) => Made): Made {
  const value = expandSettings()[missing.variable]
  if (value) return create(value)

  let made: Made | undefined
  const read = (): Made => {
    made ??= create(fromEnvironment(missing.option, missing.variable))
    return made
  }
  return Object.assign(forward(create(missing.example), read, missing), { [READ]: read })
}

/**
 * Builds a lazy proxy with the same properties as `shape`, which forwards each call to the object that `read` returns.
 */
function forward<Made extends object>(shape: Made, read: () => Made, missing: OmittedOption): Made {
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

/** Whether any of these objects was created before its environment variable was set. */
export function lacksVariable(...parts: readonly (object | undefined)[]): boolean {
  return parts.some((part) => part !== undefined && READ in part)
}

/**
 * Throws `INVALID_SETTING` if the environment variable of any of these objects is still missing. Call it before running
 * a handler, because the same error inside the handler would use up the event's attempts.
 */
export function readVariables(...parts: readonly (object | undefined)[]): void {
  for (const part of parts) Reflect.get(Object(part), READ)?.()
}
