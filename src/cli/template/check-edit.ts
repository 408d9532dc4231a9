import { type Resource, SECURITY_SETTINGS, type Template } from '../../template/cloudformation.ts'

/** A value that JSON lacks, as text: alone, or within a name or an ARN. A sentence may contain such a word. */
const UNSET = /(?<=^|^\S*[:/_-])(undefined|NaN)(?=$|[:/._-]\S*$)/
const NOT_JSON = /\[object \w+\]( with a property)?/

/**
 * Yields the reasons to refuse an edit. Take only the first, because each check relies on those before it. A broken
 * reference or an unknown property is left to cfn-lint and CloudFormation.
 */
export function* findMistakes(generated: Template, edited: Template): Generator<string> {
  const original = new Set(Array.from(valuesIn(generated), ([, value]) => value))
  for (const [path, value] of valuesIn(edited)) {
    const isEmpty = value === null || (value === '' && SECURITY_SETTINGS.some((name) => path.endsWith(`.${name}`)))
    if (!isEmpty && original.has(value)) continue

    const unset = isEmpty ? 'no value' : UNSET.exec(String(value))?.[0]
    if (unset) yield `${path} has ${unset}. Is an environment variable unset? To remove a property, use delete.`
    const object = NOT_JSON.exec(String(value))?.[0]
    if (object) yield `${path} has ${object}, which is not JSON. Is an await, an index or an Fn::Join missing?`
  }

  for (const section of ['Parameters', 'Resources', 'Outputs'] as const)
    if (typeof edited[section] !== 'object') yield `The template has lost its ${section}.`

  for (const [id, resource] of Object.entries(generated.Resources)) {
    const kept = edited.Resources[id]
    if (kept?.Type === resource.Type) yield* findLosses(id, resource, kept)
  }
}

/** Finds what an assignment has overwritten. CloudFormation would deploy most of these templates without an error. */
function* findLosses(id: string, { Properties: before = {} }: Resource, after: Resource): Generator<string> {
  const needed: Record<string, readonly string[]> = {
    Environment: Object.keys(Object(before['Environment']).Variables ?? {}),
    Replicas: Object.keys(Object(before['Replicas'])[0] ?? {}),
    Layers: Object.values(Object(before['Layers'])[0] ?? {}),
    FunctionResponseTypes: Object.values(before['FunctionResponseTypes'] ?? []),
  }
  for (const [property, names] of Object.entries(needed)) {
    // This searches the text, because an edit may wrap the value in an `Fn::If`.
    const lost = names.filter((name) => !JSON.stringify(after.Properties?.[property] ?? {}).includes(`"${name}"`))
    if (lost.length > 0)
      yield `${id} has lost ${lost.join(', ')} from its ${property}. Add to it, and do not replace it.`
  }
}

/** Yields each primitive value with its path, such as `Resources.Topic.Type`. */
function* valuesIn(value: unknown, path: readonly string[] = []): Generator<[path: string, value: unknown]> {
  if (typeof value !== 'object' || value === null) yield [path.join('.'), value]
  else for (const [key, member] of Object.entries(value)) yield* valuesIn(member, [...path, key])
}
