import { type Backoff, DEFAULT_BACKOFF, DEFAULT_MAX_ATTEMPTS } from './backoff.ts'
import { OutboxError } from './errors.ts'
import { isMethod, isObject, mapProperties } from './members.ts'

/** The allowed range of an integer option. `min` and `max` are inclusive. */
export type Range = { readonly min: number; readonly max: number; readonly default: number; readonly unit: string }

/** The allowed ranges and defaults of options that several functions accept. */
export const RANGES = {
  leaseSeconds: { min: 1, max: 3600, default: 60, unit: 'seconds' },
  maxAttempts: { min: 1, max: 100, default: DEFAULT_MAX_ATTEMPTS, unit: 'attempts' },
} as const satisfies Record<string, Range>

/** Returns the number if it is in the range, or the default if it is undefined. Otherwise throws `INVALID_SETTING`. */
export function checkRange(name: string, value: number | undefined, range: Range): number {
  if (value === undefined) return range.default
  if (Number.isInteger(value) && value >= range.min && value <= range.max) return value
  const got = typeof value === 'string' ? ', but got text. Convert it with Number()' : ''
  throw invalidSetting(name, `must be a whole number of ${range.unit} from ${range.min} to ${range.max}${got}`)
}

/**
 * Throws `INVALID_SETTING` if an option is not in `allowed`. The message lists the unknown option and the allowed
 * options. Write `allowed` as `{ … } satisfies Record<keyof Options, true>`, so that a missing or misspelled name fails
 * to compile.
 */
export function checkOptions(owner: string, options: object, allowed: Readonly<Record<string, true>>): void {
  const names = () => Object.keys(allowed).join(', ')
  if (!isObject(options) || Symbol.iterator in options || options instanceof Promise)
    throw invalidSetting(owner, `needs an object with options; allowed are ${names()}`)
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(allowed, name)) continue
    throw invalidSetting(`${owner}: ${JSON.stringify(name)}`, `is not an option; allowed are ${names()}`)
  }

  // Validate `clock` here, because nearly every function accepts that option.
  const { clock } = options as { readonly clock?: { readonly now?: unknown } | null }
  if (clock !== undefined && typeof clock?.now !== 'function') throw invalidSetting('clock', 'must be a Clock')
}

/** Validates options with {@link checkOptions}, and returns them {@link withInherited}. */
export function readOptions<Options extends object>(
  owner: string,
  options: Options,
  allowed: Readonly<Record<string, true>>,
  ignoredMethods?: readonly string[],
): Options {
  checkOptions(owner, options, allowed)
  return withInherited(options, allowed, ignoredMethods)
}

/**
 * Returns options that are safe to spread. A spread copies only own, enumerable properties, so it would drop a class's
 * getters and methods, and the defaults of `Object.create(defaults)`. If any of the `allowed` options has that form,
 * the result is a plain copy that includes it. Other inherited members are ignored.
 *
 * So are a class's methods with a name in `ignoredMethods`. Earlier releases ignored those, so a working program may
 * have one for another purpose, such as a builder whose `send()` calls `transact(this)`.
 */
export function withInherited<Options>(
  options: Options,
  allowed: Readonly<Record<string, true>>,
  ignoredMethods: readonly string[] = [],
): Options {
  if (!isObject(options)) return options
  const inherited = Object.keys(allowed)
    .filter((name) => !Object.prototype.propertyIsEnumerable.call(options, name))
    .map((name): [string, unknown] => [name, Reflect.get(options, name)])
    .filter(([, value]) => value !== undefined)
    .filter(([name]) => !(ignoredMethods.includes(name) && isMethod(options, name)))
  if (inherited.length === 0) return options

  const copy: Record<string, unknown> = { ...options, ...Object.fromEntries(inherited) }
  // A method needs the original as `this`, for its private fields. `bind` would drop the function's own properties.
  for (const [name, value] of Object.entries(copy))
    if (typeof value === 'function')
      copy[name] = new Proxy(value, { apply: (method, _, args) => Reflect.apply(method, options, args) })
  return copy as Options
}

/**
 * Throws `INVALID_SETTING` unless `client` is an AWS SDK v3 client for `service`. It does not distinguish
 * `DynamoDBClient` from `DynamoDBDocumentClient`.
 */
export function checkClient(path: string, client: unknown, service: string): void {
  const { send, config } = (client ?? {}) as { send?: unknown; config?: { serviceId?: unknown } }
  if (typeof send === 'function' && (config?.serviceId ?? service) === service) return
  throw invalidSetting(path, `must be a client of ${service} from the AWS SDK for JavaScript v3`)
}

/**
 * Returns the `Records` of a Lambda event. Throws `INVALID_USE` if they are missing, as in a test event or an event
 * from another service.
 */
export function checkRecords<Record>(source: 'SQS' | 'DynamoDB', records: readonly Record[]): readonly Record[] {
  if (Array.isArray(records)) return records
  throw wrongInvoker(source)
}

export function wrongInvoker(source: 'SQS' | 'DynamoDB'): OutboxError {
  const message = `This function needs an event of ${source} with Records, but got something else. Check what invokes it.`
  return new OutboxError('INVALID_USE', message)
}

export function invalidSetting(path: string, rule: string): OutboxError {
  return new OutboxError('INVALID_SETTING', `${path} ${rule}.`, { details: { path } })
}

/** Throws `INVALID_SETTING` if an option is set, but is not of this type. */
export function checkType(path: string, value: unknown, type: 'function' | 'boolean'): void {
  if (value !== undefined && typeof value !== type)
    throw invalidSetting(path, `must be ${type === 'boolean' ? 'true or false' : 'a function'}`)
}

const SHORT_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

/** Matches a handler's full name, in the form `consumer/handler`. */
export const HANDLER_NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}\/[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

/** The name of a consumer, handler or worker: 1–64 letters, digits, `.`, `_` and `-`, starting with a letter or digit. */
export function checkShortName(path: string, name: string): string {
  if (typeof name === 'string' && SHORT_NAME.test(name)) return name
  throw invalidSetting(path, 'must be 1–64 letters, digits, ".", "_" and "-", starting with a letter or digit')
}

const DELAY = { min: 0, max: 86_400, unit: 'seconds' }
const BACKOFF = { firstSeconds: true, capSeconds: true, jitter: true } satisfies Record<keyof Backoff, true>

/**
 * Validates the retry backoff options and fills in their defaults. Throws `INVALID_SETTING` if a delay is out of range.
 */
export function checkBackoff(backoff: Partial<Backoff> = {}): Backoff {
  checkOptions('backoff', backoff, BACKOFF)
  const { jitter } = backoff
  checkType('backoff.jitter', jitter, 'boolean')

  const firstSeconds = checkRange('backoff.firstSeconds', backoff.firstSeconds, {
    ...DELAY,
    default: DEFAULT_BACKOFF.firstSeconds,
  })
  const cap = { ...DELAY, default: Math.max(firstSeconds, DEFAULT_BACKOFF.capSeconds) }
  return {
    firstSeconds,
    capSeconds: checkRange('backoff.capSeconds', backoff.capSeconds, cap),
    ...omitUndefined({ jitter }),
  }
}

/** Returns whether the value is a non-empty string. */
export function isText(value: unknown): value is string {
  return typeof value === 'string' && value !== ''
}

/** Throws `INVALID_SETTING` if this is not the http(s) URL of a queue, for example if it is a name or an ARN. */
export function checkQueueUrl(path: string, url: unknown): void {
  if (typeof url === 'string' && /^https?:\/\/\S+\/\S+$/.test(url)) return
  throw invalidSetting(
    path,
    'must be the URL of a queue, such as https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo',
  )
}

/**
 * Validates the URLs of a queue and its dead-letter queue. Throws `INVALID_SETTING` unless they are two different
 * queues that are both FIFO or both standard, as SQS requires.
 */
export function checkQueuePair({
  queueUrl,
  deadLetterQueueUrl,
}: Record<'queueUrl' | 'deadLetterQueueUrl', string>): void {
  checkQueueUrl('queueUrl', queueUrl)
  checkQueueUrl('deadLetterQueueUrl', deadLetterQueueUrl)
  if (queueUrl === deadLetterQueueUrl) throw invalidSetting('deadLetterQueueUrl', 'must not be the queue itself')
  if (isFifo(queueUrl) !== isFifo(deadLetterQueueUrl))
    throw invalidSetting('deadLetterQueueUrl', 'must be of the same kind as the queue: both FIFO, or both standard')
}

/** The name of a FIFO queue ends in `.fifo`. */
export function isFifo(queueUrl: string): boolean {
  return queueUrl.endsWith('.fifo')
}

/** What {@link omitUndefined} returns. */
type WithoutUndefined<Properties> = { [Key in keyof Properties]?: Exclude<Properties[Key], undefined> }

/**
 * Leaves out properties that are undefined. `exactOptionalPropertyTypes` does not allow undefined for an optional
 * property.
 */
export function omitUndefined<Properties extends object>(properties: Properties): WithoutUndefined<Properties> {
  return mapProperties(properties, (value) => value) as WithoutUndefined<Properties>
}
