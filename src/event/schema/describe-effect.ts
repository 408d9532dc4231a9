import { type Description, describeParts } from './description.ts'

/** A node of the syntax tree of Effect 4. It describes a decoded value, and `encoding` leads back to the input. */
export type Ast = {
  readonly _tag: string
  readonly encoding?: readonly Link[] | undefined
  readonly context?: { readonly isOptional: boolean }
  readonly propertySignatures?: readonly { readonly name: string; readonly type: Ast }[]
  readonly indexSignatures?: readonly { readonly type: Ast }[]
  readonly elements?: readonly Ast[]
  readonly rest?: readonly Ast[]
  readonly types?: readonly Ast[]
  readonly literal?: unknown
  readonly enums?: readonly (readonly [string, unknown])[]
  readonly thunk?: () => Ast
}
type Link = { readonly to: Ast; readonly transformation: { readonly decode: { readonly _tag?: string } } }

/** These steps run only if there is a value. Any other one can supply a default or a fallback. */
const PLAIN_STEPS = ['Passthrough', 'Transform', 'TransformEffect']
const UNCHECKED = ['Unknown', 'Any']

/** Describes the input of a schema. Effect shows where a default can be, but not its value. */
export function describeEffect(root: Ast): Description {
  return describeParts(root, (ast, describe) => {
    const input = ast.encoding?.at(-1)?.to
    if (input === undefined) return describeType(ast, describe)
    const supplied = suppliesValue(ast) && { hidesDefault: true }
    const links = ast.encoding?.slice(0, -1) ?? []
    if (UNCHECKED.includes(input._tag)) {
      // The data is first checked by the next step.
      const next = links.length > 0 ? { allOf: [describe({ ...ast, encoding: links })] } : describeType(ast, describe)
      return { ...next, ...supplied, isPreprocessed: true }
    }

    // A later step can have defaults too, as after `encodeKeys`.
    const later = [{ ...ast, encoding: undefined }, ...links.map(({ to }) => to)].map((step) => defaultsIn(step))
    return { allOf: [describe(input), ...later], ...supplied }
  })
}

function describeType(ast: Ast, describe: (inner: Ast) => Description): Description {
  const { _tag, propertySignatures: fields = [], indexSignatures: [index] = [], elements = [], rest: [item] = [] } = ast
  if (ast.thunk) return { allOf: [describe(ast.thunk())] }
  if (ast.enums) return { enum: ast.enums.map(([, value]) => value) }
  if (ast.types?.every(isPlainLiteral)) return { enum: ast.types.map(({ literal }) => literal) }
  if (ast.types) return { anyOf: ast.types.map(describe) }
  if (_tag === 'Arrays')
    return { type: 'array', prefixItems: elements.map(describe), items: item ? describe(item) : false }
  if (_tag === 'Literal') return { const: ast.literal }
  if (_tag !== 'Objects')
    return /^(String|Number|Boolean|Null|Undefined)$/.test(_tag) ? { type: _tag.toLowerCase() } : {}

  // Only a field without steps shows by itself what it rejects.
  const required = fields.filter(({ type }) => !type.encoding && !type.context?.isOptional)
  return {
    type: 'object',
    properties: Object.fromEntries(fields.map(({ name, type }) => [name, describe(type)])),
    required: required.map(({ name }) => name),
    additionalProperties: index ? describe(index.type) : false,
  }
}

/** Describes only where the members of a step can have a default. */
function defaultsIn(step: Ast): Description {
  return describeParts(step, (ast, describe) => {
    const { propertySignatures = [], indexSignatures: [index] = [], elements = [], rest: [item] = [] } = ast
    const { types = [], encoding = [], thunk } = ast
    return {
      properties: Object.fromEntries(propertySignatures.map(({ name, type }) => [name, describe(type)])),
      additionalProperties: index ? describe(index.type) : false,
      prefixItems: elements.map(describe),
      items: item ? describe(item) : false,
      // The fields of a class are in its encoding.
      allOf: [...types, ...encoding.map(({ to }) => to), ...(thunk ? [thunk()] : [])].map(describe),
      ...(suppliesValue(ast) && { hidesDefault: true }),
    }
  })
}

const isPlainLiteral = ({ _tag, encoding }: Ast): boolean => _tag === 'Literal' && !encoding

const suppliesValue = ({ encoding = [] }: Ast): boolean =>
  encoding.some(
    ({ to, transformation }) => !PLAIN_STEPS.includes(transformation.decode._tag ?? '') || suppliesValue(to),
  )
