import { join } from 'node:path'
import { API, SignatureKind, SymbolFlags, type Symbol as TypeSymbol } from 'typescript/unstable/sync'

/** An option, a field or a method. `initial`: its default, or `required`. The type of a method is its signature. */
export type Member = { readonly name: string; readonly type: string; readonly initial: string; readonly about: string }

/** Something that a file exports, with the first paragraph of its comment. A class counts as a function. */
export type Subject = {
  readonly kind: 'function' | 'type' | 'constant'
  readonly name: string
  readonly about: string
  /** The signatures of a function, or the definition of a type that has no list of members. */
  readonly code: readonly string[]
  /** The options of a function, or the members of a type. */
  readonly members: readonly Member[]
  /** The methods and properties of a class. */
  readonly methods: readonly Member[]
}

type Text = { readonly getText: () => string }

/** The part of a declaration that is used here. */
type Declaration = Text & {
  readonly name?: Text
  readonly type?: Text
  readonly typeParameters?: readonly Text[]
  readonly dotDotDotToken?: unknown
  readonly questionToken?: unknown
  readonly initializer?: unknown
}

const ROOT = join(import.meta.dirname, '..')
/** A named choice of texts is spelled out, unless it has more than this. */
const MAX_CHOICES = 8

/** Code in one line, without comments and `readonly`. */
function oneLine(code: Text | undefined): string {
  return (code?.getText() ?? '')
    .replace(/\/\*.*?\*\/|\s\/\/[^\n]*/gs, '')
    .replace(/(?<=[\w'\]})>])\s*\n\s*(?=readonly |\w+\??:)/g, '; ')
    .replace(/\breadonly /g, '')
    .replace(/\s+/g, ' ')
    .replace(/(?<=[(<]) |,? (?=[)>])|^\| /g, '')
}

function genericsOf({ typeParameters }: Declaration): string {
  return typeParameters === undefined ? '' : `<${Array.from(typeParameters, oneLine).join(', ')}>`
}

/** Reads types and comments with the TypeScript compiler. Leaves out what is deprecated. Close it at the end. */
export function openTypes() {
  const api = new API({ cwd: ROOT })
  // Its settings leave out the types of other packages. They take half a minute, and only their names are shown.
  const config = join(import.meta.dirname, 'tsconfig.json')
  const project = api.updateSnapshot({ openProjects: [config] }).getProject(config)
  if (project === undefined) throw new Error(`${config} cannot be read`)
  const { checker, program } = project

  /** What an import or a re-export stands for. */
  const original = (symbol: TypeSymbol): TypeSymbol =>
    symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

  const declarationsOf = (symbol: TypeSymbol): readonly Declaration[] =>
    symbol.declarations.flatMap((one) => (one.resolve(project) as Declaration | undefined) ?? [])

  const isCurrent = (symbol: TypeSymbol): boolean =>
    !symbol.getJsDocTags(checker).some(({ name }) => name === 'deprecated')

  /** The type as it stands in the code, or else as the compiler infers it. */
  const declaredType = (symbol: TypeSymbol): string => {
    const texts = declarationsOf(symbol).map(({ type }) => oneLine(type))
    const inferred = () => checker.typeToString(checker.getTypeOfSymbol(symbol) ?? checker.getUnknownType())
    return withoutDeprecated(texts.find((text) => text !== 'never') || inferred(), symbol)
  }

  /** `(Current | Deprecated)[]` → `Current[]`, with the names that the declaration of `symbol` sees. */
  const withoutDeprecated = (type: string, symbol: TypeSymbol): string =>
    type
      .replace(/ [|&] ([A-Z]\w*)(?![\w<[])/g, (part, name: string) => {
        const named = checker.resolveName(name, SymbolFlags.Type, symbol.declarations[0]?.resolve(project))
        return named === undefined || isCurrent(original(named)) ? part : ''
      })
      .replace(/\((\w+)\)\[\]/g, '$1[]')

  const writeParameter = (symbol: TypeSymbol): string => {
    const [one] = declarationsOf(symbol)
    // The caller does not care that a parameter is destructured, or what it is called before it is checked.
    const name = oneLine(one?.name).replace(/^(?:\{.*|given)$/, 'options')
    const optional = one?.questionToken || one?.initializer ? '?' : ''
    return `${one?.dotDotDotToken ? '...' : ''}${name}${optional}: ${declaredType(symbol)}`
  }

  const signaturesOf = (symbol: TypeSymbol) => {
    const type = checker.getTypeOfSymbol(symbol)
    const kind = symbol.flags & SymbolFlags.Class ? SignatureKind.Construct : SignatureKind.Call
    return type === undefined ? [] : checker.getSignaturesOfType(type, kind)
  }

  /** Each overload: `<Data>(name: string)`, and what it returns. */
  const readSignatures = (symbol: TypeSymbol): readonly { readonly takes: string; readonly returns: string }[] =>
    signaturesOf(symbol).map((signature) => {
      const one = signature.declaration?.resolve(project) as Declaration | undefined
      const inferred = () =>
        checker.typeToString(checker.getReturnTypeOfSignature(signature) ?? checker.getUnknownType())
      const parameters = signature.getParameters().map(writeParameter).join(', ')
      const returns = withoutDeprecated(oneLine(one?.type) || inferred(), symbol)
      return { takes: `${one ? genericsOf(one) : ''}(${parameters})`, returns }
    })

  /** `readonly string[] | undefined` → `string[]` */
  const shortType = (symbol: TypeSymbol): string => {
    const [method] = symbol.flags & SymbolFlags.Method ? readSignatures(symbol) : []
    if (method !== undefined) return `${method.takes} => ${method.returns}`
    const type = checker.getTypeOfSymbol(symbol)
    const constraint = type?.isTypeParameter() ? checker.getBaseConstraintOfType(type) : undefined
    if (constraint !== undefined) return checker.typeToString(constraint)
    const text = declaredType(symbol).replace(/^(?:Partial|Readonly)<(.*)>$/, '$1')
    const parts = type?.isUnionType() ? (type.getTypes() ?? []) : []
    const texts = parts.flatMap((part) => (part.isStringLiteralType() ? [`'${part.value}'`] : []))
    if (texts.length > 1 && texts.length <= MAX_CHOICES && /^\w+$/.test(text)) return texts.join(' | ')
    return symbol.flags & SymbolFlags.Optional && !text.includes('=>') ? text.replace(/ \| undefined$/, '') : text
  }

  const aboutOf = (symbol: TypeSymbol): string => {
    const [first = ''] = symbol.getDocumentationComment(checker).split('\n\n')
    return first
      .replace(/\{@link (.+?)\}/g, '`$1`')
      .replace(/\s+/g, ' ')
      .trim()
  }

  /** A default is a sentence of the comment (`Default: 10.`), or a tag as in the CDK. */
  const readMember = (symbol: TypeSymbol): Member => {
    const tag = symbol.getJsDocTags(checker).find(({ name }) => name === 'default')?.text
    const comment = aboutOf(symbol)
    const [sentence = '', text = tag ?? ''] = /\bDefault: (.+?)(?:\.(?= |$)|$)/.exec(comment) ?? []
    const initial = text.replace(/^- /, '').replace(/\s+/g, ' ')
    const isOptional = (symbol.flags & SymbolFlags.Optional) !== 0
    return {
      name: symbol.name,
      type: shortType(symbol),
      initial: initial || (isOptional ? '' : 'required'),
      about: comment.replace(sentence, '').trim(),
    }
  }

  const isPublic = (symbol: TypeSymbol): boolean =>
    isCurrent(symbol) &&
    !/^(prototype$|_|#)/.test(symbol.name) &&
    !declarationsOf(symbol).some((one) => /^(private|protected) /.test(one.getText())) &&
    !symbol.declarations.some(({ path }) => /\/lib\.[\w.]+\.d\.ts$|\/node_modules\//.test(path))

  /** The members of a type or a constant. A class has those of both. */
  const membersOf = (symbol: TypeSymbol): readonly Member[] =>
    [
      symbol.flags & SymbolFlags.Value ? checker.getTypeOfSymbol(symbol) : undefined,
      symbol.flags & SymbolFlags.Type ? checker.getDeclaredTypeOfSymbol(symbol) : undefined,
    ]
      .flatMap((type) => (type === undefined ? [] : checker.getPropertiesOfType(type)))
      .filter(isPublic)
      .map(readMember)

  /** The types of options that the parameters of a function or constructor name. */
  const optionTypesOf = (symbol: TypeSymbol): readonly TypeSymbol[] =>
    (signaturesOf(symbol)[0]?.getParameters() ?? []).flatMap((one) => {
      const names = declaredType(one).match(/\w+(?:Options|Props)\b/g) ?? []
      // A class can inherit its constructor from another file.
      const place = one.declarations[0]?.resolve(project)
      return names.flatMap((name) => checker.resolveName(name, SymbolFlags.Type, place) ?? []).map(original)
    })

  const isFunction = (symbol: TypeSymbol): boolean =>
    (symbol.flags & SymbolFlags.Value) !== 0 &&
    signaturesOf(symbol).length > 0 &&
    !declarationsOf(symbol).some((one) => one.getText().startsWith('export abstract'))

  const readSubject = (name: string, symbol: TypeSymbol): Subject => {
    const subject = { name, about: aboutOf(symbol), code: [], members: [], methods: [] }
    if (isFunction(symbol)) {
      const isClass = (symbol.flags & SymbolFlags.Class) !== 0
      const code = readSignatures(symbol).map(({ takes, returns }) =>
        isClass ? `new ${name}${takes}` : `${name}${takes}: ${returns}`,
      )
      const members = optionTypesOf(symbol).flatMap(membersOf)
      return { ...subject, kind: 'function', code, members, methods: isClass ? membersOf(symbol) : [] }
    }
    if (symbol.flags & SymbolFlags.Variable) return { ...subject, kind: 'constant', members: membersOf(symbol) }
    const [one] = declarationsOf(symbol)
    const type = checker.getDeclaredTypeOfSymbol(symbol)
    // A table would lose which members of a union go together.
    const members = type?.isUnionType() ? [] : membersOf(symbol)
    const code = members.length === 0 && one ? [`type ${name}${genericsOf(one)} = ${declaredType(symbol)}`] : []
    return { ...subject, kind: 'type', code, members }
  }

  return {
    close: () => api.close(),
    /** What a file exports. The type of a function's options is a part of that function. */
    read: (file: string): readonly Subject[] => {
      const source = program.getSourceFile(join(ROOT, file))
      const module = source && checker.getSymbolAtLocation(source)
      if (module === undefined) throw new Error(`${file} exports nothing`)
      const exported = checker.getExportsOfModule(module).filter((one) => isCurrent(one) && isCurrent(original(one)))
      const options = exported.map(original).filter(isFunction).flatMap(optionTypesOf)
      return exported
        .filter(({ name }) => !options.some((option) => option.name === name))
        .map((one) => readSubject(one.name, original(one)))
        .sort((a, b) => a.name.localeCompare(b.name))
    },
  }
}
