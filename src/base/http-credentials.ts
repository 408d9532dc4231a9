import { isCredential, isQueryCredential, redactUrls } from './credentials.ts'
import { propertyOf } from './errors.ts'
import { isObject, isText } from './members.ts'

/*
 * Which log fields may have the credentials of an HTTP call, and which of their parts are secret? Clients differ in
 * their classes, and a spread or `toJSON` drops the class. So these rules go by shapes and names.
 *
 * The first question must let the user's own data pass, such as a `nextToken` or the `headers` of a CSV file. The second
 * one is asked only inside a field that has failed the first, so it hides whatever is in doubt.
 */

const HEADERS = /headers?$/i
const QUERY = /^(?:params|query|qs|searchParams|queryStringParameters)$/
/** Names that stand for a credential only in a header, such as `Ocp-Apim-Subscription-Key` or `X-Auth`. */
const HEADER_CREDENTIAL = /^(?!www-|access-control-)(?!.*idempotency).*(?:auth(?!or)|session|key$)/i
/** The columns of a CSV file are a list of headers too, and one of them can be `password`. */
const LISTED_HEADER = /^[\w-]{1,100}-\w{1,100}$|^(?:authorization|cookie|apikey)$/i
const AUTHORIZATION = /^(?:proxy-)?authorization$/i
/** A header line of a request that is already serialized. */
const HEADER_LINE = /(?:^|\r\n)([\w-]{1,100}):/g
/** A string property in a JSON text. */
const JSON_PROPERTY = /("([\w.-]{1,100})"\s{0,9}:\s{0,9}")(?:[^"\\]|\\.)*/g

const eventHeaders = new WeakSet<object>()

/** Keeps an event's headers readable in logs, although their names may look like credentials. */
export function markEventHeaders(headers: object): void {
  eventHeaders.add(headers)
}

/** Whether this is a request, its settings or a response. An event has `headers` too, but none of the others. */
export function isHttp(value: unknown): boolean {
  if (!isObject(value) || !('headers' in value || '_header' in value)) return false

  // The events of API Gateway have `httpMethod` or `rawPath`. A part of one can be told by the name of its query.
  if ('queryStringParameters' in value) return true
  const { url, baseURL, hostname, method, httpMethod, rawPath, status, statusCode } = Object(value)
  const target: unknown = url ?? baseURL ?? hostname ?? method ?? httpMethod ?? rawPath
  return target !== undefined || typeof (status ?? statusCode) === 'number'
}

/** Whether the fields themselves are the properties of a request or response, or its headers. */
export function areHttpParts(fields: object): boolean {
  // The request of got, or of an axios call without a response, is a stream that has its headers further down.
  if (isHttp(fields) || '_writableState' in fields) return true

  const properties = Object.entries(Object.getOwnPropertyDescriptors(fields))
  return properties.some(([name, { value }]) => isEvidentSecret(listedName(fields, name) ?? name, value))
}

/** Whether a field is the query of a request. `params` can be anything, so only a secret header beside it shows that. */
export function isQueryOfRequest(fields: object, name: string): boolean {
  if (!QUERY.test(name)) return false
  try {
    return Object.keys(fields).some((one) => hasSecretHeader(fields, one, propertyOf(fields, one)))
  } catch {
    // Headers that cannot be read may have a secret.
    return true
  }
}

/** Whether a property is a secret header, or a collection of headers with one. */
export function hasSecretHeader(owner: object, name: string, value: unknown): boolean {
  if (isEvidentSecret(listedName(owner, name) ?? name, value)) return true
  // `JSON.stringify` passes the fields themselves under an empty name.
  if (name === '') return isObject(value) && hasAuthorization(value)
  if (!HEADERS.test(name)) return false
  if (typeof value === 'string') return hasSecretLine(value)
  if (!isObject(value)) return false

  const headers = Array.isArray(value) ? value.flat() : value
  // The defaults of axios have their headers one level down.
  const { common } = Object(value)
  return [headers, Object(common)].some(
    (own) => Object.keys(own).some((one) => isSecretProperty(own, one, name)) || hasSecretEntry(own),
  )
}

/** A `Headers` or a `Map` has no property for its entries. A store that is not iterable may do I/O in `keys`. */
function hasSecretEntry(headers: object): boolean {
  const { get, keys } = Object(headers)
  if (!(Symbol.iterator in headers) || typeof get !== 'function' || typeof keys !== 'function') return false
  const names: unknown[] = Array.from(keys.call(headers))
  // A `Map` may have the columns of a CSV file, but a `Headers` has only headers.
  const areHeaders = Reflect.get(headers, Symbol.toStringTag) === 'Headers'
  return names.some((name) => (areHeaders ? isSecretHeader(String(name)) : isListedSecret(name)))
}

/** Whether to hide the property `name`. `ownerName` is the name under which its owner is logged. */
export function isSecretProperty(owner: object, name: string, ownerName: string): boolean {
  if (eventHeaders.has(owner)) return isEvidentSecret(name, Reflect.get(owner, name))
  if (listedName(owner, name) !== undefined) return true
  if (QUERY.test(ownerName)) return isQueryCredential(name)
  return HEADERS.test(ownerName) || name.includes('-') ? isSecretHeader(name) : isCredential(name)
}

/** Hides the credentials in a text, which can be a URL, a body of JSON or form data, or a serialized request. */
export function redactText(text: string, name: string): string {
  if ((HEADERS.test(name) || text.includes('\r\n')) && hasSecretLine(text)) return '[hidden]'

  // Form data is a query without its question mark.
  const withoutUrls = redactUrls(`?${text}`).slice(1)
  return withoutUrls.replace(JSON_PROPERTY, (all, start, own) => (isCredential(own) ? `${start}[hidden]` : all))
}

const isSecretHeader = (name: string): boolean => isCredential(name) || HEADER_CREDENTIAL.test(name)

/**
 * Headers that are passed as the fields themselves have no name that shows what they are. So any value counts. It can
 * also be a payment's code, so it says nothing about the fields beside it.
 */
const hasAuthorization = (fields: object): boolean =>
  Object.keys(fields).some((name) => AUTHORIZATION.test(name) && isText(propertyOf(fields, name)))

/**
 * Returns the name of the secret header whose value is at `key`, if the owner lists the two apart. Node and undici list
 * names and values in turn, `fetch` takes pairs, and Playwright and HAR files have `{ name, value }`.
 */
function listedName(owner: object, key: string): string | undefined {
  const nameKey = Array.isArray(owner) ? Number(key) % 2 === 1 && Number(key) - 1 : key === 'value' && 'name'
  const name: unknown = nameKey === false ? undefined : Object.getOwnPropertyDescriptor(owner, nameKey)?.value
  return isListedSecret(name) ? name : undefined
}

const isListedSecret = (name: unknown): name is string =>
  typeof name === 'string' && LISTED_HEADER.test(name) && isSecretHeader(name)

const hasSecretLine = (text: string): boolean =>
  text.matchAll(HEADER_LINE).some(([, name = '']) => isSecretHeader(name))

/** Recognizes a header wherever it stands. A payment's `authorization` code is short, and has no scheme like `Bearer`. */
function isEvidentSecret(name: string, value: unknown): boolean {
  if (/^set-cookie$/i.test(name)) return true
  if (typeof value !== 'string') return false
  if (/^cookie$/i.test(name)) return /^[^\s=;]+=/.test(value)
  if (AUTHORIZATION.test(name)) return /^(?:[\w-]+ \S|\S{20})/.test(value)
  return /^x-|api-key$/i.test(name) && isSecretHeader(name)
}
