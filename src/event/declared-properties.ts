import { isObject } from '../base/members.ts'
import { memberPath } from './json.ts'
import type { StandardSchema } from './standard-schema.ts'

/**
 * What a schema says about its own properties, through Standard JSON Schema. Each set has paths without array indexes,
 * such as `data.lines[].sku`. The sets are empty if the library offers no JSON Schema, or cannot express this schema.
 */
export type Declaration = {
  readonly properties: Set<string>
  readonly withDefault: Set<string>
  /** The objects that list their properties, and say nothing of others. */
  readonly closed: Set<string>
}

type JsonSchema = Readonly<Record<string, unknown>>
type Converter = Readonly<Record<'input' | 'output', (options: object) => JsonSchema>>

/** Definitions that refer to each other can have exponentially many paths. */
const MAX_NODES = 10_000

const emptyDeclaration = (): Declaration => ({ properties: new Set(), withDefault: new Set(), closed: new Set() })
const declarations = new WeakMap<StandardSchema, Declaration>()

/** Reads a schema's declaration on first use. Never throws. */
export function declarationOf(schema: StandardSchema): Declaration {
  const known = declarations.get(schema)
  if (known !== undefined) return known

  const declaration = read(schema, 'input')
  // Zod shows the default of a property with a transform only in the output.
  for (const path of read(schema, 'output').withDefault) declaration.withDefault.add(path)
  declarations.set(schema, declaration)
  return declaration
}

/** Replaces each array index in a path by `[]`. */
export const withoutIndexes = (path: string): string => path.replace(/\[\d+\]/g, '[]')

function read({ '~standard': standard }: StandardSchema, side: keyof Converter): Declaration {
  const found = emptyDeclaration()
  let root: JsonSchema | undefined
  try {
    // Without this option, Zod throws for a schema that has a `Date`.
    const options = standard.vendor === 'zod' && { libraryOptions: { unrepresentable: 'any' } }
    root = (standard as { jsonSchema?: Converter }).jsonSchema?.[side]({ target: 'draft-2020-12', ...options })
  } catch {
    return found
  }

  let nodesLeft = MAX_NODES
  const visit = (node: unknown, path: string, ancestors: readonly unknown[]): void => {
    if (!isObject(node) || ancestors.includes(node) || --nodesLeft < 0) return
    const { properties, additionalProperties, items, anyOf, oneOf, allOf, $ref } = node as JsonSchema
    const inner = [...ancestors, node]

    if ('default' in node) found.withDefault.add(path)
    if (properties !== undefined && !additionalProperties) found.closed.add(path)
    for (const [name, property] of Object.entries(Object(properties))) {
      found.properties.add(memberPath(path, name))
      visit(property, memberPath(path, name), inner)
    }

    visit(items, `${path}[]`, inner)
    const referenced = typeof $ref === 'string' && Object(root?.['$defs'])[$ref.replace('#/$defs/', '')]
    for (const branch of [anyOf, oneOf, allOf, referenced].flat()) visit(branch, path, inner)
  }
  visit(root, 'data', [])
  return nodesLeft < 0 ? emptyDeclaration() : found
}
