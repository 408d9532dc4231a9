import crypto from 'node:crypto'
import { OutboxError } from './errors.ts'
import { consoleLogger } from './telemetry.ts'

/*
 * The built-ins that we use and that an older Node.js lacks. Each is looked up when it is called, so a polyfill counts,
 * and code that does not need it still runs. Write `Map.groupBy` and the other globals as usual: the build replaces
 * them with these functions (`inject` in tsdown.config.ts).
 */

function call(owner: object, ownerName: string, name: string, args: readonly unknown[]): unknown {
  const builtIn: unknown = Reflect.get(owner, name)
  if (typeof builtIn === 'function') return Reflect.apply(builtIn, owner, args)
  const message = `dynamodb-outbox needs Node.js 22 or newer, but this is ${process.version}, which lacks ${ownerName}.${name}. Upgrade Node.js on your server or in your container image. On Lambda, change the function's runtime.`
  // Some callers, such as `claim`, survive any error, and log only its name.
  consoleLogger.error(message, {})
  throw new OutboxError('INVALID_SETTING', message)
}

export const mapGroupBy = (...args: unknown[]): unknown => call(Map, 'Map', 'groupBy', args)
export const objectGroupBy = (...args: unknown[]): unknown => call(Object, 'Object', 'groupBy', args)
export const promiseWithResolvers = (): unknown => call(Promise, 'Promise', 'withResolvers', [])

// The build cannot replace these two, so import them. They are missing before Node.js 20 and 20.12.
export const isWellFormed = (text: string): boolean => call(Object(text), 'String', 'isWellFormed', []) === true
export const hash = ((...args: unknown[]): unknown => call(crypto, 'crypto', 'hash', args)) as typeof crypto.hash
