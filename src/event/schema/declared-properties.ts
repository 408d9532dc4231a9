import { isObject } from '../../base/members.ts'
import { memberPath } from '../json.ts'
import type { StandardSchema } from '../standard-schema.ts'
import type { Place } from './places.ts'

type JsonSchema = Record<string, unknown>
type Converter = Readonly<Record<'input' | 'output', (options: object) => JsonSchema>>
type Declaration = { readonly hasDefault: boolean; readonly isUnchecked: boolean }
/** The declared properties by their path without indexes, such as `data.lines[].sku`. */
type Declarations = ReadonlyMap<string, Declaration>
type ZodNode = { readonly zodSchema: { _zod: { def: { type: string } } }; readonly jsonSchema: JsonSchema }

/**
 * Without these, Zod throws for a schema that has a `Date`, omits the default of a property with a transform, and
 * describes `unknown` like any type that JSON lacks.
 */
const ZOD_OPTIONS = {
  unrepresentable: 'any',
  override: ({ zodSchema, jsonSchema }: ZodNode): void => {
    const { def } = zodSchema._zod
    if ('defaultValue' in def) jsonSchema['default'] = true
    if (def.type !== 'optional') jsonSchema['unchecked'] = def.type === 'unknown' || def.type === 'any'
  },
}
/** Definitions that refer to each other can have exponentially many paths. */
const MAX_NODES = 10_000

const known = new WeakMap<StandardSchema, readonly [Declarations, Declarations]>()

/** Tells how a schema declares a property. Only a library that can express it as Standard JSON Schema knows. */
export function declarationOf(schema: StandardSchema, { path }: Place): 'default' | 'no-default' | 'unknown' {
  const [input, output] = sidesOf(schema)
  const wanted = withoutIndexes(path)
  if (!input.has(wanted)) return 'unknown'
  // The default of a pipe's last step shows only in the output.
  return input.get(wanted)?.hasDefault || output.get(wanted)?.hasDefault ? 'default' : 'no-default'
}

/** Whether Zod declares a property as `unknown` or `any`, without a fallback or a transform of its own. */
export const isUnchecked = (schema: StandardSchema, { path }: Place): boolean =>
  sidesOf(schema)[0].get(withoutIndexes(path))?.isUnchecked === true

/**
 * Returns the properties that Zod declares in no spelling, in objects that no transform follows. There, the output has
 * the name of each declared property that got a value. Other libraries, such as Effect, can drop it.
 */
export function surelyUndeclared(schema: StandardSchema, places: Place[]): Place[] {
  if (schema['~standard'].vendor !== 'zod') return []
  const [input, output] = sidesOf(schema)
  const declared = new Set([...input.keys(), ...output.keys()].map(anySpelling))
  const listed = new Set(output.keys().map((path) => ownerPath(anySpelling(path))))
  return places.filter(({ path }) => !declared.has(anySpelling(path)) && listed.has(ownerPath(anySpelling(path))))
}

const withoutIndexes = (path: string): string => path.replace(/\[\d+\]/g, '[]')
/** Turns both `data.orderLines[]` and `data["order-lines"][3]` into `data.orderlines.`. */
const anySpelling = (path: string): string => withoutIndexes(path).split(/[.[]/).map(lettersOf).join('.')
const lettersOf = (name: string): string => name.replace(/[^\p{L}\d]/gu, '').toLowerCase()
const ownerPath = (path: string): string => path.replace(/[^.]*$/, '')

const sidesOf = (schema: StandardSchema): readonly [Declarations, Declarations] => {
  const sides = known.get(schema) ?? [declarationsOf(schema, 'input'), declarationsOf(schema, 'output')]
  known.set(schema, sides)
  return sides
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
  const found = new Map<string, Declaration>()
  let nodesLeft = MAX_NODES

  const visit = (node: unknown, path: string, ancestors: readonly unknown[]): void => {
    if (!isObject(node) || ancestors.includes(node) || --nodesLeft < 0) return
    const { properties, items, anyOf, oneOf, allOf, $ref, unchecked } = node as JsonSchema
    const inner = [...ancestors, node]

    const { hasDefault = false, isUnchecked = true } = found.get(path) ?? {}
    found.set(path, { hasDefault: hasDefault || 'default' in node, isUnchecked: isUnchecked && unchecked === true })
    for (const [name, property] of Object.entries(Object(properties))) visit(property, memberPath(path, name), inner)
    visit(items, `${path}[]`, inner)
    const referenced = typeof $ref === 'string' && Object(root?.['$defs'])[$ref.replace('#/$defs/', '')]
    for (const branch of [anyOf, oneOf, allOf, referenced].flat()) visit(branch, path, inner)
  }
  visit(root, 'data', [])
  return nodesLeft < 0 ? new Map() : found
}
