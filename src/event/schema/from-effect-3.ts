import type { Ast } from './describe-effect.ts'

/** A node of the syntax tree of Effect 3. */
type Ast3 = {
  readonly _tag: string
  readonly annotations: object
  readonly from?: Ast3
  readonly to?: Ast3
  readonly transformation?: { readonly propertySignatureTransformations?: readonly Step[] }
  readonly propertySignatures?: readonly Field[]
  readonly indexSignatures?: readonly Member[]
  readonly elements?: readonly Member[]
  readonly rest?: readonly Member[]
  readonly types?: readonly Ast3[]
  readonly literal?: unknown
  readonly enums?: Ast['enums']
  readonly f?: () => Ast3
}
type Member = { readonly type: Ast3 }
type Field = Member & { readonly name: string; readonly isOptional: boolean }
/** Renames a field of a struct, or decides what happens if it is missing. */
type Step = { readonly from: string; readonly to: string }
type Convert = (inner: Ast3) => Ast

const FALLBACK = Symbol.for('effect/annotation/DecodingFallback')

/** Gives a syntax tree of Effect 3 the form of Effect 4. */
export function fromEffect3(root: object): Ast {
  const known = new Map<Ast3, Ast>()
  const convert: Convert = (ast) => known.getOrInsertComputed(ast, () => nodeOf(ast, convert))
  return convert(root as Ast3)
}

function nodeOf(ast: Ast3, convert: Convert): Ast {
  const { _tag, from, to, transformation, elements, rest = [], types, literal, enums, f } = ast
  const steps = transformation?.propertySignatureTransformations
  if (from?.propertySignatures && to && steps) return structOf(from, convert, namesWithDefaults(to, steps))
  if (from) return to ? decoding(convert(from), convert(to), 'Transform') : convert(from)
  if (ast.propertySignatures) return structOf(ast, convert, [])

  const typeOf = ({ type }: Member): Ast => convert(type)
  if (elements) return { _tag: 'Arrays', elements: elements.map(typeOf), rest: rest.map(typeOf) }
  if (types) return { _tag, types: types.map(convert) }
  if (enums) return { _tag, enums }
  if (f) return { _tag, thunk: () => convert(f()) }
  return { _tag: _tag.replace(/Keyword$/, ''), literal }
}

/** A step gives an optional field a default if the output requires that field. */
function namesWithDefaults({ propertySignatures = [] }: Ast3, steps: readonly Step[]): string[] {
  const required = new Set(propertySignatures.filter(({ isOptional }) => !isOptional).map(({ name }) => name))
  return steps.filter(({ to }) => required.has(to)).map(({ from }) => from)
}

function structOf(
  { propertySignatures = [], indexSignatures = [] }: Ast3,
  convert: Convert,
  withDefaults: string[],
): Ast {
  return {
    _tag: 'Objects',
    propertySignatures: propertySignatures.map(({ name, type, isOptional }) => {
      // A field with a fallback rejects nothing, so it rules out no branch of a union.
      const field = { ...convert(type), context: { isOptional: isOptional || FALLBACK in type.annotations } }
      return { name, type: isOptional && withDefaults.includes(name) ? decoding(field, field, 'Default') : field }
    }),
    indexSignatures: indexSignatures.map(({ type }) => ({ type: convert(type) })),
  }
}

const decoding = (from: Ast, to: Ast, _tag: string): Ast => ({
  ...to,
  encoding: [...(to.encoding ?? []), { to: from, transformation: { decode: { _tag } } }],
})
