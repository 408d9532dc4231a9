import { SymbolFlags, type Type, type Symbol as TypeSymbol } from 'typescript/sync'
import { isOwn, type Project } from './open-project.ts'
import { oneLine, typeNamesIn } from './print-code.ts'

/** A deprecated name, and the text of its `@deprecated`. For a member, `of` says where you meet it. */
export type Deprecated = { readonly name: string; readonly of?: string; readonly advice: string }

/** Finds the deprecated exports of a file, and the deprecated members, options and overloads of its other exports. */
export function readDeprecated(project: Project, file: string): readonly Deprecated[] {
  const { checker, exportsOf, declarationsOf, tagOf, resolve, signaturesOf } = project
  const exported = exportsOf(file)

  const propertiesOf = (type: Type | undefined): readonly TypeSymbol[] => {
    if (type?.isUnionType()) return (type.getTypes() ?? []).flatMap(propertiesOf)
    return type === undefined ? [] : checker.getPropertiesOfType(type).filter(isOwn)
  }

  /** A member can be deprecated, or one of the types that it takes. */
  const inMember = (member: TypeSymbol, of: string): readonly Deprecated[] => {
    const advice = tagOf(member, 'deprecated')
    if (advice !== undefined) return [{ name: member.name, of, advice }]
    const names = declarationsOf(member).flatMap(({ type }) => typeNamesIn(oneLine(type)))
    return names.flatMap((name) => {
      const type = resolve(name, member)
      const advice = type && isOwn(type) ? tagOf(type, 'deprecated') : undefined
      return advice === undefined ? [] : [{ name, of: `\`${member.name}\` of ${of}`, advice }]
    })
  }

  const inType = (type: Type | undefined, of: string): readonly Deprecated[] =>
    propertiesOf(type).flatMap((member) => inMember(member, of))

  const inFunction = (symbol: TypeSymbol): readonly Deprecated[] =>
    signaturesOf(symbol).flatMap(({ signature, declaration }) => {
      const [, advice] = /^\s*\/\*\* @deprecated (.*?) \*\//.exec(declaration?.getFullText() ?? '') ?? []
      const last = signature.getParameters().at(-1)?.name ?? ''
      if (advice !== undefined) return [{ name: last, of: `the parameters of \`${symbol.name}\``, advice }]
      if (symbol.flags & SymbolFlags.Class) return []
      return inType(checker.getReturnTypeOfSignature(signature), `the result of \`${symbol.name}\``)
    })

  /** Of a constant such as `METRICS`, the members of its first entry. */
  const inConstant = (symbol: TypeSymbol): readonly Deprecated[] =>
    propertiesOf(checker.getTypeOfSymbol(symbol))
      .slice(0, 1)
      .flatMap((entry) => inType(checker.getTypeOfSymbol(entry), `the entries of \`${symbol.name}\``))

  return exported.flatMap((symbol) => {
    const { name, flags } = symbol
    const advice = tagOf(symbol, 'deprecated')
    if (advice !== undefined) return [{ name, advice }]
    return [
      ...(flags & SymbolFlags.Type ? inType(checker.getDeclaredTypeOfSymbol(symbol), `\`${name}\``) : []),
      ...(flags & SymbolFlags.Value ? inFunction(symbol) : []),
      ...(flags & SymbolFlags.Variable ? inConstant(symbol) : []),
    ]
  })
}
