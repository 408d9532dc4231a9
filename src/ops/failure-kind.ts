import { CAUSED_BY, SHORTENED } from '../base/stored-texts.ts'

/**
 * The reason of a failure without ids, numbers, quoted names and addresses. So a thousand dead letters with one cause
 * are one group. HTTP statuses (400–599) stay, because they show different causes.
 */
export function failureKind(reason: string): string {
  return reason.split(CAUSED_BY).map(kindOfError).join(CAUSED_BY)
}

/** Where an error was shortened depends on the length of its ids and of its cause. So only its beginning is compared. */
const COMPARED = { before: 200, afterMasking: 100 }

function kindOfError(text: string, n: number, all: readonly string[]): string {
  const isShortened = n < all.length - 1 && text.endsWith(SHORTENED)
  if (!isShortened) return kindOfText(text)
  const beginning = kindOfText(text.slice(0, -SHORTENED.length).slice(0, COMPARED.before))
  const withoutOpenQuote = beginning.replace(/["'`].*/, '')
  return [...withoutOpenQuote].slice(0, COMPARED.afterMasking).join('') + SHORTENED
}

/** A property in JSON or in the output of `util.inspect`, with its value if that is a string or a number, or a list that begins with one. */
const PROPERTY =
  /(?<=[{,]\s*)["']?([\w@$.-]+)["']?\s*:\s*(\[\s*)?(?:"((?:\\.|[^"\\])*)(?:"|\\?$)|'([^']*)'|(-?\d[\d.]*)\b(?!-))?/g
/** The properties in which APIs say what went wrong. The values of all others are data. */
const NAMES_CAUSE =
  /(code|type|errors?|err|reason|status|message|msg|title|details?|description|kind|category|cause|issue|result|outcome|summary)$/i
/** These end like the name of a cause, as `zipCode` does, but contain data. */
const NAMES_DATA =
  /^(zip|post|postal|country|currency|language|promo|coupon|product|item|job)[_-]?(code|type|title|description|category)$/i
const NAMES_CODE = /^(error|err|status|http|response|result|reason|decline)?[_-]?(code|status|no)$/i
/** For example `CARD_EXPIRED` or `ValidationError`. */
const ERROR_NAME = /^([A-Z]+(_[A-Z]+)+|[A-Za-z]+(Error|Exception))$/

/** In JSON, every word is quoted. So this keeps the names of properties, and the values that name a cause. */
function kindOfText(text: string): string {
  if (!/\{\s*["']|\{.*: ["']/.test(text)) return maskValues(text)
  let kind = ''
  let end = 0
  for (const match of text.matchAll(PROPERTY)) {
    const [whole, name = '', list, doubleQuoted, singleQuoted, number] = match
    const value = doubleQuoted?.replace(/\\(["\\/])/g, '$1') ?? singleQuoted ?? number
    kind += `${maskValues(text.slice(end, match.index))}${maskValues(name)}:${list ? '[' : ''}`
    if (value !== undefined) kind += kindOfValue(name, value)
    end = match.index + whole.length
  }
  return kind + maskValues(text.slice(end))
}

function kindOfValue(name: string, value: string): string {
  if (NAMES_CODE.test(name) && /^[\w.-]{1,12}$/.test(value)) return value
  const isNested = value.startsWith('{')
  const namesCause = NAMES_CAUSE.test(name) && !NAMES_DATA.test(name)
  return isNested || namesCause || ERROR_NAME.test(value) ? kindOfText(value) : '…'
}

/**
 * Replaces each quoted text, address and number. Up to 0.4.0, this was the kind of a failure. Users have its results in
 * their `--failure` filters, so they must not change.
 */
export function maskValues(reason: string): string {
  return reason
    .replace(/(["'`]).*?\1/g, '…')
    .replace(/\S+@\S+/g, '…')
    .replace(/[\w:./#-]*\d[\w:./#-]*/g, (word, at: number, text: string) =>
      /^[45]\d\d[.:]?$/.test(word) && SAYS_STATUS.test(text.slice(0, at)) ? word : '#',
    )
    .trim()
}

/**
 * Text before an HTTP status: nothing, punctuation or a word like these. So the number in "order 450" is not a status.
 */
const SAYS_STATUS =
  /(?:^|[:(=,]|\b(?:http|https|status|code|answer|answered|returned|response|responded|with|got))\s*$/i
