import type { Definition, Zod } from './describe-zod.ts'

type Zod3 = { readonly _def: Definition3 }
type Definition3 = {
  readonly typeName: string
  readonly coerce?: boolean
  readonly innerType?: Zod3
  readonly defaultValue?: () => unknown
  readonly catchValue?: () => unknown
  readonly effect?: { readonly type: string }
  readonly schema?: Zod3
  readonly getter?: () => Zod3
  readonly shape?: () => Readonly<Record<string, Zod3>>
  readonly unknownKeys?: string
  readonly value?: unknown
  readonly values?: object
  readonly in?: Zod3
  readonly out?: Zod3
  readonly type?: Zod3
  readonly catchall?: Zod3
  readonly valueType?: Zod3
  readonly left?: Zod3
  readonly right?: Zod3
  readonly rest?: Zod3 | null
  readonly items?: readonly Zod3[]
  readonly options?: readonly Zod3[]
}

const TRANSFORM: Zod = { _zod: { def: { type: 'transform' } } }
const UNKNOWN: Zod = { _zod: { def: { type: 'unknown' } } }

/** Gives a schema of Zod 3 the definitions of Zod 4. Each part is read when it is needed, because it can be recursive. */
export function fromZod3(schema: object): Zod {
  const known = new Map<Zod3, Zod>()
  const convert = (part: Zod3): Zod =>
    known.getOrInsertComputed(part, () => {
      let def: Definition | undefined
      return {
        get _zod(): Zod['_zod'] {
          def ??= definitionOf(part._def, convert)
          return { def }
        },
      }
    })
  return convert(schema as Zod3)
}

function definitionOf(def: Definition3, convert: (inner: Zod3) => Zod): Definition {
  const type = def.typeName.replace(/^Zod/, '').toLowerCase()
  const { innerType, defaultValue, catchValue, effect, schema, shape, catchall, items, options, left, right } = def

  if (schema && effect?.type === 'preprocess') return { type: 'pipe', in: TRANSFORM, out: convert(schema) }
  if (schema && effect?.type === 'transform') return { type: 'pipe', in: convert(schema), out: TRANSFORM }
  if (def.in && def.out) return { type: 'pipe', in: convert(def.in), out: convert(def.out) }
  if (type === 'array' && def.type) return { type, element: convert(def.type) }

  // Unlike in Zod 4, `optional` skips a default inside it, as after `partial`.
  if (type === 'optional' && innerType?._def.defaultValue && innerType._def.innerType)
    return { type, innerType: convert(innerType._def.innerType) }
  if (innerType && defaultValue) {
    const wrapper = { type, innerType: convert(innerType) }
    return Object.defineProperty(wrapper, 'defaultValue', { get: () => defaultValue() })
  }
  // A refinement has `schema`, a brand `type`, and `lazy` a `getter`.
  const inner = innerType ?? schema ?? def.type ?? def.getter?.()
  if (inner) return { type, innerType: convert(inner), ...(catchValue && { catchValue }) }

  if (shape && catchall) {
    const fields = Object.entries(shape()).map(([name, field]) => [name, convert(field)])
    const isLoose = def.unknownKeys === 'passthrough' && catchall._def.typeName === 'ZodNever'
    return { type, shape: Object.fromEntries(fields), catchall: isLoose ? UNKNOWN : convert(catchall) }
  }
  if (items) return { type, items: items.map(convert), rest: def.rest ? convert(def.rest) : null }
  if (def.valueType) return { type, valueType: convert(def.valueType) }
  if (options) return { type, options: options.map(convert) }
  if (left && right) return { type, left: convert(left), right: convert(right) }
  if (type === 'literal') return { type, values: [def.value] }
  return def.values ? { type, entries: def.values } : { type, coerce: def.coerce ?? false }
}
