import { isObject } from '../../base/members.ts'
import { type Converter, type Description, describeParts, type Side, TARGET } from './description.ts'

export type Zod = { readonly _zod: { readonly def: Definition; readonly innerType?: Zod; readonly optin?: string } }
/** The definitions that Zod 4 and Zod Mini document for libraries. */
export type Definition = {
  readonly type: string
  readonly coerce?: boolean
  readonly in?: Zod
  readonly out?: Zod
  readonly innerType?: Zod
  readonly defaultValue?: unknown
  readonly catchValue?: () => unknown
  readonly shape?: Readonly<Record<string, Zod>>
  readonly catchall?: Zod
  readonly element?: Zod
  readonly items?: readonly Zod[]
  readonly rest?: Zod | null
  readonly valueType?: Zod
  readonly options?: readonly Zod[]
  readonly left?: Zod
  readonly right?: Zod
  readonly values?: readonly unknown[]
  readonly entries?: object
}

/** Zod's own JSON Schema shows a fallback as a default, omits the default before a transform, and has no `unknown`. */
export function describeZod(converter: Converter, side: Side): Description {
  // Zod copies its result as JSON, so a function travels as its index in this list.
  const getters: unknown[] = []
  const override = ({ zodSchema, jsonSchema }: { zodSchema: Zod; jsonSchema: Record<string, unknown> }): void => {
    delete jsonSchema['default']
    for (const [name, value] of Object.entries(keywordsOf(zodSchema._zod.def)))
      jsonSchema[name] = typeof value === 'function' ? getters.push(value) - 1 : value
  }
  const json = converter[side]({ target: TARGET, libraryOptions: { unrepresentable: 'any', override } })
  return JSON.parse(JSON.stringify(json), (name, value) =>
    (name === 'getDefault' || name === 'getFallback') && !isObject(value) ? getters[value] : value,
  )
}

/** Zod Mini, and Zod before 4.2, have no Standard JSON Schema. */
export const describeZodMini = (schema: object, side: Side): Description =>
  describeParts(schema as Zod, (part, describe) => {
    const { def, innerType: lazy } = part._zod
    const piped = side === 'output' || isPreprocess(def) ? def.out : def.in
    const inner = def.innerType ?? piped ?? lazy
    if (inner === undefined) return { ...describeType(def, describe), ...keywordsOf(def) }
    if (def.type === 'nullable') return { anyOf: [describe(inner), { type: 'null' }], ...keywordsOf(def) }
    return { allOf: [describe(inner)], ...keywordsOf(def) }
  })

function describeType(def: Definition, describe: (inner: Zod) => Description): Description {
  const { type, shape, catchall, element, items, rest, valueType, options, left, right, values, entries } = def
  if (element) return { type: 'array', items: describe(element) }
  if (items) return { type: 'array', prefixItems: items.map(describe), items: rest ? describe(rest) : false }
  if (type === 'record' && valueType) return { type: 'object', additionalProperties: describe(valueType) }
  if (shape) {
    const fields = Object.entries(shape)
    return {
      type: 'object',
      properties: Object.fromEntries(fields.map(([name, field]) => [name, describe(field)])),
      required: fields.filter(([, field]) => field._zod.optin === undefined).map(([name]) => name),
      additionalProperties: catchall && !acceptsNoValue(catchall._zod.def) ? describe(catchall) : false,
    }
  }

  if (options) return { anyOf: options.map(describe) }
  if (left && right) return { allOf: [describe(left), describe(right)] }
  if (values ?? entries) return { enum: values ?? Object.values(entries ?? {}) }
  return ['string', 'number', 'boolean', 'null'].includes(type) ? { type } : {}
}

const keywordsOf = (def: Definition): Description => ({
  ...('defaultValue' in def && { getDefault: () => def.defaultValue }),
  ...(def.catchValue && !acceptsNoValue(def) && { getFallback: def.catchValue }),
  ...((def.coerce || isPreprocess(def)) && { isPreprocessed: true }),
  ...(def.type === 'optional' ? { isOptional: true } : { isUnchecked: def.type === 'unknown' || def.type === 'any' }),
})

const isPreprocess = (def: Definition): boolean => def.in?._zod.def.type === 'transform'

/** A fallback around such a type is a way to strip a property. */
const acceptsNoValue = ({ type, innerType }: Definition): boolean =>
  innerType ? acceptsNoValue(innerType._zod.def) : ['never', 'undefined', 'void'].includes(type)
