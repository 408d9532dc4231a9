import { isObject } from '../../base/members.ts'
import type { StandardSchema } from '../standard-schema.ts'
import { describeValibot } from './describe-valibot.ts'
import type { Description, Side } from './description.ts'

type Converter = Readonly<Record<Side, (options: object) => Description>>
type ZodSchema = { readonly _zod: { readonly def: ZodDefinition } }
type ZodDefinition = {
  readonly type: string
  readonly coerce?: boolean
  readonly in?: ZodSchema
  readonly innerType?: ZodSchema
  readonly defaultValue?: unknown
  readonly catchValue?: () => unknown
}

const TARGET = 'draft-2020-12'
const known = new WeakMap<StandardSchema, Readonly<Record<Side, Description>>>()

/** Returns what a schema declares about its input and output. Both are empty if its library does not tell. */
export function describe(schema: StandardSchema): Readonly<Record<Side, Description>> {
  const sides = known.get(schema) ?? { input: describeSide(schema, 'input'), output: describeSide(schema, 'output') }
  known.set(schema, sides)
  return sides
}

function describeSide(schema: StandardSchema, side: Side): Description {
  const { vendor, jsonSchema } = schema['~standard'] as { vendor: string; jsonSchema?: Converter }
  try {
    if (vendor === 'valibot') return describeValibot(schema, side)
    if (jsonSchema === undefined) return {}
    return vendor === 'zod' ? describeZod(jsonSchema, side) : jsonSchema[side]({ target: TARGET })
  } catch {
    return {}
  }
}

/** Zod's own JSON Schema shows a fallback as a default, omits the default before a transform, and has no `unknown`. */
function describeZod(converter: Converter, side: Side): Description {
  // Zod copies its result as JSON, so a function travels as its index in this list.
  const getters: unknown[] = []
  const indexOf = (getter: unknown): number => getters.push(getter) - 1

  const override = ({ zodSchema, jsonSchema }: { zodSchema: ZodSchema; jsonSchema: Record<string, unknown> }): void => {
    const { def } = zodSchema._zod
    delete jsonSchema['default']
    if ('defaultValue' in def) jsonSchema['getDefault'] = indexOf(() => def.defaultValue)
    if (def.catchValue && !acceptsNoValue(def)) jsonSchema['getFallback'] = indexOf(def.catchValue)
    if (def.coerce || def.in?._zod.def.type === 'transform') jsonSchema['isPreprocessed'] = true
    if (def.type !== 'optional') jsonSchema['isUnchecked'] = def.type === 'unknown' || def.type === 'any'
  }
  const json = converter[side]({ target: TARGET, libraryOptions: { unrepresentable: 'any', override } })
  return JSON.parse(JSON.stringify(json), (name, value) =>
    (name === 'getDefault' || name === 'getFallback') && !isObject(value) ? getters[value] : value,
  )
}

/** A fallback around such a type is a way to strip a property. */
const acceptsNoValue = ({ type, innerType }: ZodDefinition): boolean =>
  innerType ? acceptsNoValue(innerType._zod.def) : ['never', 'undefined', 'void'].includes(type)
