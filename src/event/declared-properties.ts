import { isObject } from '../base/members.ts'
import { memberPath } from './json.ts'
import type { StandardSchema } from './standard-schema.ts'

type JsonSchema = Record<string, unknown>
type Side = 'input' | 'output'
type Converter = Readonly<Record<Side, (options: object) => JsonSchema>>
/** Paths without array indexes, such as `data.lines[].sku`. */
type Declaration = { readonly declared: ReadonlySet<string>; readonly withDefault: ReadonlySet<string> }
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

const known = new WeakMap<StandardSchema, Partial<Record<Side, Declaration>>>()

/** Replaces each array index in a path by `[]`. */
export const withoutIndexes = (path: string): string => path.replace(/\[\d+\]/g, '[]')

/**
 * Whether a schema declares the property at `path`, and gives it no default. It reads the Standard JSON Schema on first
 * use. Returns false if the library offers none, or cannot express this schema.
 */
export function isDeclaredWithoutDefault(schema: StandardSchema, path: string): boolean {
  const sides = known.get(schema) ?? {}
  known.set(schema, sides)
  const wanted = withoutIndexes(path)

  sides.input ??= declarationIn(jsonSchemaOf(schema, 'input'))
  if (!sides.input.declared.has(wanted) || sides.input.withDefault.has(wanted)) return false

  // The default of a pipe's last step shows only in the output.
  sides.output ??= declarationIn(jsonSchemaOf(schema, 'output'))
  return !sides.output.withDefault.has(wanted)
}

function jsonSchemaOf({ '~standard': standard }: StandardSchema, side: Side): JsonSchema | undefined {
  try {
    const options = standard.vendor === 'zod' && { libraryOptions: ZOD_OPTIONS }
    return (standard as { jsonSchema?: Converter }).jsonSchema?.[side]({ target: 'draft-2020-12', ...options })
  } catch {
    return undefined
  }
}

function declarationIn(root: JsonSchema | undefined): Declaration {
  const declared = new Set<string>()
  const withDefault = new Set<string>()
  let nodesLeft = MAX_NODES

  const visit = (node: unknown, path: string, ancestors: readonly unknown[]): void => {
    if (!isObject(node) || ancestors.includes(node) || --nodesLeft < 0) return
    const { properties, items, anyOf, oneOf, allOf, $ref } = node as JsonSchema
    const inner = [...ancestors, node]

    declared.add(path)
    if ('default' in node) withDefault.add(path)
    for (const [name, property] of Object.entries(Object(properties))) visit(property, memberPath(path, name), inner)
    visit(items, `${path}[]`, inner)
    const referenced = typeof $ref === 'string' && Object(root?.['$defs'])[$ref.replace('#/$defs/', '')]
    for (const branch of [anyOf, oneOf, allOf, referenced].flat()) visit(branch, path, inner)
  }
  visit(root, 'data', [])

  return { declared: nodesLeft < 0 ? new Set() : declared, withDefault }
}
