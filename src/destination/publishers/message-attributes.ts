import { isObject } from '../../base/members.ts'
import type { MappedAttribute, MessageService } from '../../event/attribute-mapping.ts'
import { readBody } from '../../event/codec.ts'
import { readJson } from '../../event/read-json.ts'
import type { OutgoingMessage } from '../destinations.ts'
import { FORBIDDEN_CHARACTER } from './data-body.ts'

/** Message attributes in the form that both SQS and SNS take. */
export type MessageAttributes = Record<string, { readonly DataType: string; readonly StringValue: string }>

/** Returns the value of an event's field, or undefined if it is missing, null or an empty string. */
type ReadField = (field: string) => unknown

/**
 * Creates a reader that parses the body only when a field is needed. A row that is not a CloudEvent has at most a
 * source and a type.
 */
export function createFieldReader(message: OutgoingMessage): ReadField {
  let event: object | undefined
  return (field) => {
    if (event === undefined) {
      const decoded = readBody(message.body, 'bigint')
      event = decoded.ok ? decoded.event : { source: message.source, type: message.type }
    }

    const value = field.split('.').reduce(ownProperty, event)
    return value === null || value === '' ? undefined : value
  }
}

function ownProperty(parent: unknown, name: string): unknown {
  return isObject(parent) && Object.hasOwn(parent, name) ? Reflect.get(parent, name) : undefined
}

/** For each data type: how to write a value, which gives undefined if it does not fit, and which values fit. */
const DATA_TYPES = {
  String: { write: scalarText, needs: 'a string, a number or a boolean' },
  Number: { write: numberText, needs: 'a JSON number with at most 38 digits, and a size from 1e-128 to 1e126' },
  'String.Array': { write: arrayText, needs: 'an array of strings, numbers, booleans and nulls, or its JSON text' },
} as const

/**
 * Returns an event's message attributes, or the `fault` for which the event must not be sent. A fault never quotes a
 * value.
 *
 * The check cannot be left to AWS. SNS accepts some malformed attributes, and then hides the message from every
 * subscription with a filter.
 */
export function mapAttributes(
  mapping: readonly MappedAttribute[],
  read: ReadField,
  service: MessageService,
): { readonly attributes: MessageAttributes; readonly fault?: string } {
  const entries: [string, MessageAttributes[string]][] = []
  for (const { name, field, dataType, optional } of mapping) {
    const refuse = (problem: string) => ({ attributes: {}, fault: `message attribute ${name}: ${field} ${problem}` })
    const value = read(field)
    if (value === undefined && optional) continue
    if (value === undefined) return refuse('is missing or empty; correct the field, or make the attribute optional')

    const text = DATA_TYPES[dataType].write(value)
    if (text === undefined) return refuse(`must be ${DATA_TYPES[dataType].needs}`)
    if (FORBIDDEN_CHARACTER.test(text)) return refuse('has a forbidden character, such as a control character')
    if (service === 'SNS' && /[\u{10000}-\u{10FFFF}]/u.test(text))
      return refuse('has a character above U+FFFF, such as an emoji, which SNS forbids in attributes')

    entries.push([name, { DataType: dataType, StringValue: text }])
  }
  return { attributes: Object.fromEntries(entries) }
}

/** Returns a value as text, or undefined if it is an object or an array. */
export function scalarText(value: unknown): string | undefined {
  return isObject(value) ? undefined : String(value)
}

const JSON_NUMBER = /^-?((?:0|[1-9]\d*)(?:\.\d+)?)(?:e[+-]?\d+)?$/i

function numberText(value: unknown): string | undefined {
  const text = scalarText(value) ?? ''
  const [, mantissa] = JSON_NUMBER.exec(text) ?? []
  if (mantissa === undefined) return undefined

  const [significant] = /[1-9](?:\d*[1-9])?/.exec(mantissa.replace('.', '')) ?? []
  if (significant === undefined) return text
  const size = Math.abs(Number(text))
  return significant.length <= 38 && size >= 1e-128 && size <= 1e126 ? text : undefined
}

/** A header is always a string, so an array can also be given as JSON text. That text is sent unchanged. */
function arrayText(value: unknown): string | undefined {
  if (typeof value === 'string') {
    const json = readJson(value)
    // `readJson` ignores a byte order mark, which is not valid JSON.
    return json.ok && isFlatArray(json.value) && !value.startsWith('\uFEFF') ? value : undefined
  }

  if (!isFlatArray(value)) return undefined
  return `[${value.map((item) => (typeof item === 'string' ? JSON.stringify(item) : String(item))).join(',')}]`
}

function isFlatArray(value: unknown): value is readonly unknown[] {
  return Array.isArray(value) && !value.some(isObject)
}

/** The size of a message in bytes, as SQS and SNS count it: its body, and each attribute's name, type and value. */
export function messageBytes(body = '', attributes?: MessageAttributes): number {
  if (attributes === undefined) return Buffer.byteLength(body)
  const texts = Object.entries(attributes).map(([name, { DataType, StringValue }]) => name + DataType + StringValue)
  return Buffer.byteLength(body) + Buffer.byteLength(texts.join(''))
}
