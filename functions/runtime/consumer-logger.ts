import { Logger } from '@aws-lambda-powertools/logger'
import { isObject } from '../../src/base/members.ts'
import { isError } from '../../src/base/thrown.ts'
import { CREDENTIAL } from '../../src/base/writable.ts'

/** More names under which an error or a URL's query has credentials. */
const SECRET = /(?:credentials?|pass(?:wd|phrase)|^pass|pwd|jwt|bearer|signature|^sig|(?:access|private)[-_]?key)$/i
/** The names under which HTTP clients attach a part of a request or response as text. */
const BODY =
  /(?:body|payload|headers?|request|response)[-_]?(?:text|string|json|xml|data|content)?$|^_?(?:raw)?_?(?:data|text|json|xml|form|content|raw)$/i

const isCredential = (name: string): boolean => CREDENTIAL.test(name) || SECRET.test(name)

/**
 * The Powertools logger of `instrumentConsumer`. Powertools writes all properties of an error, and the error of an HTTP
 * client has its whole request. So this logger keeps only an error's causes and its harmless scalar properties.
 */
export class ConsumerLogger extends Logger {
  protected override getJsonReplacer(): (key: string, value: unknown) => unknown {
    const replace = super.getJsonReplacer()
    const describe = (error: Error): unknown => this.describe(error, [])
    return function (this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
      // If an error has a `toJSON`, as that of Axios does, `value` is its result and no longer an error.
      const error = [this[key], value].find(isError)
      return replace.call(this, key, error === undefined ? value : describe(error))
    }
  }

  /** Describes an error or a cause, which can be any value. `effects` are the errors that it has caused. */
  private describe(value: unknown, effects: readonly unknown[]): unknown {
    if (isScalar(value)) return hideInUrl(value)
    if (effects.includes(value) || ArrayBuffer.isView(value)) return undefined
    const chain = [...effects, value]
    if (Array.isArray(value)) return value.filter(isObject).map((one) => this.describe(one, chain))
    const { cause, toJSON } = Object(value)
    // An error's own `toJSON` may hide properties on purpose.
    const shown: unknown = typeof toJSON === 'function' ? toJSON.call(value) : value
    if (!isObject(shown)) return hideInUrl(shown)
    return {
      ...(isError(value) && this.formatBasics(value)),
      ...harmlessProperties(shown),
      cause: this.describe(cause, chain),
    }
  }

  /** Returns `name`, `message`, `location` and `stack` in the format of Powertools. */
  private formatBasics({ name, message, stack }: Error): object {
    // got and ky put the request's URL into the message.
    const basics = { name, message: hideInUrl(message), stack: hideInUrl(stack) }
    return Object(super.getJsonReplacer()('', Object.assign(new Error(), basics)))
  }
}

const isScalar = (value: unknown): boolean => Object(value) !== value || value instanceof Date

function harmlessProperties(owner: object): Record<string, unknown> {
  const kept = Object.entries(owner).filter(
    ([name, value]) => typeof value === 'boolean' || (isScalar(value) && !isCredential(name) && !BODY.test(name)),
  )
  return Object.fromEntries(kept.map(([name, value]) => [name, hideInUrl(value)]))
}

/** Hides the user and password of a URL, and the credentials in its query. */
function hideInUrl(value: unknown): unknown {
  if (typeof value !== 'string') return value
  return value
    .replace(/:\/\/[^\s/?#@]+@/g, '://[hidden]@')
    .replace(/(?<=[?&])([\w-]+)=[^\s&#"]*/g, (pair, name: string) =>
      name === 'key' || isCredential(name) ? `${name}=[hidden]` : pair,
    )
}
