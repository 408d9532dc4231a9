import { isObject } from '../../base/members.ts'
import { type Description, describeParts, type Side } from './description.ts'

/** The public properties of Valibot's schemas. A pipe also has those of its first step. */
type Valibot = {
  readonly kind?: string
  readonly type?: string
  readonly async?: boolean
  readonly pipe?: readonly Valibot[]
  readonly wrapped?: Valibot
  readonly entries?: Readonly<Record<string, Valibot>>
  readonly items?: readonly Valibot[]
  readonly item?: Valibot
  readonly value?: Valibot
  readonly rest?: Valibot
  readonly options?: readonly Valibot[]
  readonly getter?: (input?: unknown) => Valibot
  readonly literal?: unknown
  readonly default?: unknown
  readonly fallback?: unknown
}

const OPTIONAL = ['optional', 'exact_optional', 'nullish']
const UNCHECKED = ['unknown', 'any']

/** Valibot has no JSON Schema without another package, but a schema is a plain object that shows its parts. */
export const describeValibot = (schema: object, side: Side): Description =>
  describeParts<Valibot>(schema, (part, describe) => {
    const last = side === 'output' ? part.pipe?.findLast(({ kind }) => kind === 'schema') : undefined
    if (last) return { allOf: [describe(last)] }
    const checking = UNCHECKED.includes(part.type ?? '') && part.pipe?.slice(1).find(({ kind }) => kind === 'schema')
    if (checking) return { allOf: [describe(checking)], isPreprocessed: true }

    // Nothing here could await an async function, so it is not called.
    const getter = (value: unknown) => () => (typeof value === 'function' && !part.async ? value() : value)
    return {
      ...describeType(part, describe),
      ...(isOptional(part) && { isOptional: true }),
      ...(isOptional(part) && part.default !== undefined && { getDefault: getter(part.default) }),
      ...('fallback' in part && !acceptsNoValue(part) && { getFallback: getter(part.fallback) }),
    }
  })

function describeType(part: Valibot, describe: (inner: Valibot) => Description): Description {
  const { type = '', wrapped, entries, items, item, value, rest, options = [], getter } = part
  if (wrapped)
    return { allOf: [describe(wrapped.default === undefined ? wrapped : { ...wrapped, default: undefined })] }
  if (getter && !part.async)
    return getter.length === 0
      ? { allOf: [describe(getter())] }
      : { describeFor: oncePerObject((input) => describe(getter(input))) }
  if (item) return { type: 'array', items: describe(item) }
  if (items) return { type: 'array', prefixItems: items.map(describe), items: rest ? describe(rest) : false }
  if (value) return { type: 'object', additionalProperties: describe(value) }
  if (entries) {
    const fields = Object.entries(entries)
    return {
      type: 'object',
      properties: Object.fromEntries(fields.map(([name, field]) => [name, describe(field)])),
      required: fields.filter(([, field]) => !isOptional(field)).map(([name]) => name),
      additionalProperties: rest ? describe(rest) : type === 'loose_object' && {},
    }
  }

  if (type === 'union' || type === 'variant') return { anyOf: options.map(describe) }
  if (type === 'intersect') return { allOf: options.map(describe) }
  if (type === 'literal') return { const: part.literal }
  if (type === 'picklist') return { enum: options }
  return ['string', 'number', 'boolean', 'null'].includes(type) ? { type } : {}
}

/** A getter can build new schemas in each call. The branches of a recursive union would then multiply at each level. */
function oncePerObject(describeFor: (input: unknown) => Description): (input: unknown) => Description {
  const known = new WeakMap<object, Description>()
  return (input) => (isObject(input) ? known.getOrInsertComputed(input, describeFor) : describeFor(input))
}

const isOptional = ({ type = '' }: Valibot): boolean => OPTIONAL.includes(type)

/** A fallback around such a type is a way to strip a property. */
const acceptsNoValue = ({ type = '', wrapped }: Valibot): boolean =>
  wrapped ? acceptsNoValue(wrapped) : ['never', 'undefined', 'void'].includes(type)
