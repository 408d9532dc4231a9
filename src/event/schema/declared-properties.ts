import { isObject } from '../../base/members.ts'
import { memberPath } from '../json.ts'
import type { StandardSchema } from '../standard-schema.ts'
import type { Place } from './places.ts'

type JsonSchema = Record<string, unknown>
type Converter = Readonly<Record<'input' | 'output', (options: object) => JsonSchema>>
/** Whether each declared property has a default, by its path without indexes, such as `data.lines[].sku`. */
type Declarations = ReadonlyMap<string, boolean>
type ZodNode = { readonly zodSchema: { readonly _zod: { readonly def: object } }; readonly jsonSchema: JsonSchema }

/** Without these, Zod throws for a schema that has a `Date`, and omits the default of a property with a transform. */
const ZOD_OPTIONS = {
  unrepresentable: 'any',
  override: ({ zodSchema, jsonSchema }: ZodNode): void => {
    if ('defaultValue' in zodSchema._zod.def) jsonSchema['default'] = true
  },
}
/** Definitions that refer to each other can have exponentially many paths. */
const MAX_NODES = 10_000

const known = new WeakMap<StandardSchema, readonly [Declarations, Declarations]>()

/** Tells how a schema declares a property. Only a library that can express it as Standard JSON Schema knows. */
export function declarationOf(schema: StandardSchema, { path }: Place): 'default' | 'no-default' | 'unknown' {
  const [input, output] = known.get(schema) ?? [declarationsOf(schema, 'input'), declarationsOf(schema, 'output')]
  known.set(schema, [input, output])

  const wanted = path.replace(/\[\d+\]/g, '[]')
  if (!input.has(wanted)) return 'unknown'
  // The default of a pipe's last step shows only in the output.
  return input.get(wanted) || output.get(wanted) ? 'default' : 'no-default'
}

function declarationsOf({ '~standard': standard }: StandardSchema, side: keyof Converter): Declarations {
  try {
    const options = { target: 'draft-2020-12', ...(standard.vendor === 'zod' && { libraryOptions: ZOD_OPTIONS }) }
    return declarationsIn((standard as { jsonSchema?: Converter }).jsonSchema?.[side](options))
  } catch {
    return new Map()
  }
}

function declarationsIn(root: JsonSchema | undefined): Declarations {
  const found = new Map<string, boolean>()
  let nodesLeft = MAX_NODES

  const visit = (node: unknown, path: string, ancestors: readonly unknown[]): void => {
    if (!isObject(node) || ancestors.includes(node) || --nodesLeft < 0) return
    const { properties, items, anyOf, oneOf, allOf, $ref } = node as JsonSchema
    const inner = [...ancestors, node]

    found.set(path, found.get(path) || 'default' in node)
    for (const [name, property] of Object.entries(Object(properties))) visit(property, memberPath(path, name), inner)
    visit(items, `${path}[]`, inner)
    const referenced = typeof $ref === 'string' && Object(root?.['$defs'])[$ref.replace('#/$defs/', '')]
    for (const branch of [anyOf, oneOf, allOf, referenced].flat()) visit(branch, path, inner)
  }
  visit(root, 'data', [])
  return nodesLeft < 0 ? new Map() : found
}
