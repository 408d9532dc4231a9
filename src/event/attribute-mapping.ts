import { isObject } from '../base/members.ts'
import { checkOptions, checkType, invalidSetting } from '../base/options.ts'
import { RERUN_ATTRIBUTE } from './codec.ts'
import { readJson } from './read-json.ts'
import { isExtension } from './validate.ts'

/** The SQS message attribute that has the rest of the event, if the body has only its data. */
export const EVENT_ATTRIBUTE = 'outbox-event'

/** Says where a message attribute gets its value. */
type AttributeSource = {
  /** `id`, `source`, `type`, `key`, `group`, `time`, `headers.<name>` or `data.<path>`, such as `data.tenant.id`. */
  readonly field: string
  /** The attribute's type. It is never inferred, because filters tell `"5"` from `5`. Default: `'String'`. */
  readonly dataType?: 'String' | 'Number' | 'String.Array'
  /**
   * Whether to leave the attribute out if its value is missing, null or an empty string. Otherwise, such an event
   * becomes a dead letter. Default: false.
   */
  readonly optional?: boolean
}

/** Maps the name of each message attribute to a field of the event. A string is short for `{ field }`. */
export type AttributeMapping = Readonly<Record<string, string | AttributeSource>>

/** A checked entry of an {@link AttributeMapping}, with its defaults. */
export type MappedAttribute = Required<AttributeSource> & { readonly name: string }

export type MessageService = keyof typeof LIMITS

const LIMITS = {
  SQS: { count: 8, why: 'SQS allows 10, and this package needs two', nameLength: 256 },
  SNS: { count: 10, why: 'With more, SNS discards the message for each queue with raw delivery', nameLength: 255 },
} as const

const SOURCE = { field: true, dataType: true, optional: true } satisfies Record<keyof AttributeSource, true>
const NAME = /^(?!aws\.|amazon\.)[\w-]+(?:\.[\w-]+)*$/i
const FIELD = /^(?:id|source|type|key|group|time|data(?:\.[^.[\]]+)+|headers\.(.+))$/

/**
 * Checks a mapping, or its JSON text from a route's setting. Throws `INVALID_SETTING` for a name or a number of
 * attributes that the service does not allow, and for a field that no event can have.
 */
export function readAttributeMapping(
  path: string,
  service: MessageService,
  given: AttributeMapping | string = {},
): readonly MappedAttribute[] {
  const json = typeof given === 'string' ? readJson(given) : undefined
  const mapping = json?.ok ? json.value : given
  if (!isObject(mapping) || Symbol.iterator in mapping)
    throw invalidSetting(path, 'must be an object that maps names to fields, such as { "tenant": "data.tenantId" }')

  const entries = Object.entries(mapping as AttributeMapping)
  const { count, why } = LIMITS[service]
  if (entries.length > count) throw invalidSetting(path, `must have at most ${count} entries. ${why}`)

  return entries.map(([name, source]) => {
    checkAttributeName(`${path}.${name}`, name, service)
    return { name, ...readSource(`${path}.${name}`, typeof source === 'string' ? { field: source } : source) }
  })
}

/**
 * Checks a mapping, and returns it as JSON text for a route's setting. Returns undefined if it has no entries, because
 * a relay that does not know the setting refuses to start with it.
 */
export function encodeAttributeMapping(
  path: string,
  service: MessageService,
  mapping: AttributeMapping | string | undefined,
): string | undefined {
  if (readAttributeMapping(path, service, mapping).length === 0) return undefined
  return typeof mapping === 'string' ? mapping : JSON.stringify(mapping)
}

function checkAttributeName(path: string, name: string, service: MessageService): void {
  if (name === RERUN_ATTRIBUTE || name === EVENT_ATTRIBUTE)
    throw invalidSetting(path, 'is reserved for this package. Choose another name')

  const { nameLength } = LIMITS[service]
  if (NAME.test(name) && name.length <= nameLength) return
  throw invalidSetting(
    path,
    `must have a name of 1–${nameLength} letters, digits, "_" and "-", with single dots between them. It must not start with "AWS." or "Amazon."`,
  )
}

function readSource(path: string, source: AttributeSource): Required<AttributeSource> {
  checkOptions(path, source, SOURCE)
  const { field, dataType = 'String', optional = false } = source
  checkField(path, field)
  if (!['String', 'Number', 'String.Array'].includes(dataType))
    throw invalidSetting(`${path}.dataType`, 'must be "String", "Number" or "String.Array"')
  checkType(`${path}.optional`, optional, 'boolean')
  return { field, dataType, optional }
}

/** Throws `INVALID_SETTING` unless an event can have this field. */
export function checkField(path: string, field: unknown): void {
  const match = typeof field === 'string' ? FIELD.exec(field) : null
  if (match === null)
    throw invalidSetting(
      path,
      'must name a field of the event: id, source, type, key, group, time, headers.<name> or data.<path>, such as data.items.0.sku. Put any other value into a header',
    )

  const [, header] = match
  if (header === undefined || isExtension(header, '')) return
  throw invalidSetting(
    path,
    `names the header "${header}", which no event can have. Use lower-case letters and digits, and no name that CloudEvents reserves, such as "subject". For example, use headers.title`,
  )
}

/** Checks a destination's option that says whether it gets the whole event, or only its data. */
export function checkEventOrData(path: string, value: unknown): void {
  if (value !== 'event' && value !== 'data') throw invalidSetting(path, 'must be "event" or "data"')
}
