import { type Resource, SECURITY_SETTINGS, type Template } from './cloudformation.ts'

/** A value that JSON lacks, as text: alone, or within a name or an ARN. A sentence may contain such a word. */
const NOT_A_VALUE = /(?<=^|^\S*[:/_-])(undefined|NaN|Infinity)(?=$|[:/._-]\S*$)|\[object \w+\]( with a property)?/
const ATTRIBUTE =
  /^(Type|Properties|Condition|DependsOn|Metadata|Version|(Creation|Deletion|Update|UpdateReplace)Policy)$/

/** Yields the reasons to refuse an edit. Take only the first, because each check relies on those before it. */
export function* findMistakes(generated: Template, edited: Template): Generator<string> {
  const original = new Set(Array.from(valuesIn(generated), ([, value]) => value))
  for (const [path, value] of valuesIn(edited)) {
    const isEmpty = value === null || (value === '' && SECURITY_SETTINGS.some((name) => path.endsWith(`.${name}`)))
    const [found] = isEmpty ? ['no value'] : (!original.has(value) && NOT_A_VALUE.exec(String(value))) || []
    if (found === undefined) continue
    yield found.startsWith('[')
      ? `${path} has ${found}, which is not JSON. Is an await, an index or an Fn::Sub missing?`
      : `${path} has ${found}. Is an environment variable unset? To remove a property, use delete.`
  }
  for (const section of ['Parameters', 'Resources', 'Outputs'] as const)
    if (typeof edited[section] !== 'object') yield `The template has lost its ${section}.`
  for (const [id, resource] of Object.entries(generated.Resources)) {
    const kept = edited.Resources[id]
    if (kept?.Type === resource.Type) yield* findLosses(id, resource, kept)
  }
  // A transform can add resources, and has a syntax of its own.
  if (!('Transform' in edited)) yield* findBrokenStructure(edited)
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

function* findBrokenStructure({ Parameters, Conditions, Resources, Outputs }: Template): Generator<string> {
  for (const [id, resource] of Object.entries(Resources)) {
    if (resource.Type === undefined) yield `${id} has no Type.`
    for (const key of Object.keys(resource)) if (!ATTRIBUTE.test(key)) yield `${id}.${key} belongs in its Properties.`
    for (const key of ['DeletionPolicy', 'UpdateReplacePolicy', 'DependsOn'])
      if (resource.Properties?.[key]) yield `${key} is not a property. Set template.Resources.${id}.${key}.`
  }
  const defined = { ...Parameters, ...Conditions, ...Resources }
  for (const [path, name] of valuesIn({ Conditions, Resources, Outputs })) {
    const isReference = /\.(Ref|Fn::(GetAtt|If)\.0)$|^Resources\.\w+\.(Condition|DependsOn(\.\d+)?)$/.test(path)
    if (isReference && typeof name === 'string' && !name.startsWith('AWS::') && !(name in defined))
      yield `${path} refers to ${name}, which the template does not define.`
  }
}

/** Yields each primitive value with its path, such as `Resources.Topic.Type`. */
function* valuesIn(value: unknown, path: readonly string[] = []): Generator<[path: string, value: unknown]> {
  if (typeof value !== 'object' || value === null) yield [path.join('.'), value]
  else for (const [key, member] of Object.entries(value)) yield* valuesIn(member, [...path, key])
}
