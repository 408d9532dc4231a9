import { SymbolFlags, type Type, type Symbol as TypeSymbol } from 'typescript/sync'
import { idOf, isOwn, type Project } from './open-project.ts'
import { casesOf, genericsOf, oneLine, typeNamesIn } from './print-code.ts'

/*
 * Two tags in a comment shorten the reference, and change nothing in the published types:
 * `@hidden` leaves out a function, a constant or a member. `@opaque` leaves out what a type consists of.
 */

/** Code, and the ids of the types of this package that it names. */
export type Code = { readonly text: string; readonly uses: readonly string[] }

/** An option, a field or a method. `initial`: its default, or `required`. The type of a method is its signature. */
export type Member = {
  readonly name: string
  readonly type: Code
  readonly initial: string
  readonly about: string
  readonly example: string | undefined
}

/** A function, a type or a constant, with the first paragraph of its comment. A class counts as a function. */
export type Subject = {
  readonly id: string
  readonly kind: 'function' | 'type' | 'constant'
  readonly name: string
  readonly about: string
  /** The code of its `@example` tag. */
  readonly example: string | undefined
  /** The signatures of a function, the definition of a type without members, or the parameters of a generic type. */
  readonly code: readonly Code[]
  /** The options of a function, or the members of a type. */
  readonly members: readonly Member[]
  /** The ids of the types that these options come from. */
  readonly optionTypes: readonly string[]
  /** The methods and properties of a class. */
  readonly methods: readonly Member[]
}

export type Types = ReturnType<typeof readTypes>

/** A named choice of texts is spelled out, unless it has more than this. */
const MAX_CHOICES = 8

/** Reads types and comments. Leaves out what is hidden. */
export function readTypes({ checker, exportsOf, declarationsOf, tagOf, resolve, signaturesOf }: Project) {
  const symbols = new Map<string, TypeSymbol>()
  const remember = (symbol: TypeSymbol): string => {
    symbols.set(idOf(symbol), symbol)
    return idOf(symbol)
  }

  const isShown = (symbol: TypeSymbol): boolean => tagOf(symbol, 'hidden') === undefined

  /** Finds the types that a text names, as the declarations of `places` see them. */
  const codeOf = (text: string, ...places: readonly TypeSymbol[]): Code => {
    const named = typeNamesIn(text).flatMap((name) => places.flatMap((place) => resolve(name, place) ?? []).slice(0, 1))
    return { text, uses: named.filter((one) => isOwn(one) && !(one.flags & SymbolFlags.TypeParameter)).map(remember) }
  }

  /** The type as it stands in the code, or else as the compiler infers it. */
  const declaredType = (symbol: TypeSymbol): string => {
    const texts = declarationsOf(symbol).map(({ type }) => oneLine(type))
    return withoutLeftOut(texts.find((text) => text !== 'never') || inferredType(symbol), symbol)
  }

  const inferredType = (symbol: TypeSymbol): string =>
    checker.typeToString(checker.getTypeOfSymbol(symbol) ?? checker.getUnknownType())

  /** `(Shown | Hidden)[]` → `Shown[]`, with the names that the declaration of `place` sees. */
  const withoutLeftOut = (type: string, place: TypeSymbol): string =>
    type
      .replace(/ [|&] ([A-Z]\w*)(?![\w<[])/g, (part, name: string) => {
        const named = resolve(name, place)
        return named === undefined || isShown(named) ? part : ''
      })
      .replace(/\((\w+)\)\[\]/g, '$1[]')

  const writeParameter = (symbol: TypeSymbol): string => {
    const [one] = declarationsOf(symbol)
    // The caller does not care that a parameter is destructured, or what it is called before it is checked.
    const name = oneLine(one?.name).replace(/^(?:\{.*|given)$/, 'options')
    const optional = one?.questionToken || one?.initializer ? '?' : ''
    return `${one?.dotDotDotToken ? '...' : ''}${name}${optional}: ${declaredType(symbol)}`
  }

  /** Each overload, as `write` joins `<Data>(name: string)` and what it returns. */
  const readSignatures = (symbol: TypeSymbol, write: (takes: string, returns: string) => string): readonly Code[] =>
    signaturesOf(symbol).map(({ signature, declaration: one }) => {
      const inferred = () =>
        checker.typeToString(checker.getReturnTypeOfSignature(signature) ?? checker.getUnknownType())
      const parameters = signature.getParameters()
      const takes = `${one ? genericsOf(one) : ''}(${parameters.map(writeParameter).join(', ')})`
      // A class can inherit its constructor from another file.
      return codeOf(write(takes, withoutLeftOut(oneLine(one?.type) || inferred(), symbol)), ...parameters, symbol)
    })

  /** The texts of a type that is a choice of texts, in quotes. Otherwise none. */
  const choicesOf = (type: Type | undefined): readonly string[] => {
    const parts = (type?.isUnionType() ? (type.getTypes() ?? []) : []).map((part) => checker.typeToString(part))
    const texts = parts.filter((part) => part !== 'undefined').map((part) => part.replaceAll('"', "'"))
    return texts.every((text) => /^'[^']*'$/.test(text)) ? texts : []
  }

  /** `readonly string[] | undefined` → `string[]` */
  const shortType = (symbol: TypeSymbol): string => {
    const type = checker.getTypeOfSymbol(symbol)
    const constraint = type?.isTypeParameter() ? checker.getBaseConstraintOfType(type) : undefined
    if (constraint !== undefined) return checker.typeToString(constraint)
    const declared = declaredType(symbol).replace(/^(?:Partial|Readonly)<(.*)>$/, '$1')
    const isParameter = /^\w+$/.test(declared) && (resolve(declared, symbol)?.flags ?? 0) & SymbolFlags.TypeParameter
    const text = isParameter ? inferredType(symbol) : declared
    const choices = typeNamesIn(text).length > 0 ? choicesOf(type) : []
    if (choices.length > 0 && choices.length <= MAX_CHOICES) return choices.join(' | ')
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
    const comment = aboutOf(symbol)
    const [sentence = '', text = tagOf(symbol, 'default') ?? ''] = /\bDefault: (.+?)(?:\.(?= |$)|$)/.exec(comment) ?? []
    const isOptional = (symbol.flags & SymbolFlags.Optional) !== 0
    const isMethod = declarationsOf(symbol).some(({ parameters }) => parameters !== undefined)
    const [method] = isMethod ? readSignatures(symbol, (takes, returns) => `${takes} => ${returns}`) : []
    return {
      name: symbol.name,
      type: method ?? codeOf(shortType(symbol), symbol),
      initial: text.replace(/^- /, '') || (isOptional ? '' : 'required'),
      about: comment.replace(sentence, '').replace(/ +/g, ' ').trim(),
      example: tagOf(symbol, 'example'),
    }
  }

  const isPublic = (symbol: TypeSymbol): boolean =>
    isOwn(symbol) &&
    isShown(symbol) &&
    !/^(prototype$|_|#)/.test(symbol.name) &&
    !declarationsOf(symbol).some((one) => /^(private|protected) /.test(one.getText()))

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
    (signaturesOf(symbol)[0]?.signature.getParameters() ?? []).flatMap((one) =>
      (declaredType(one).match(/\w+(?:Options|Props)\b/g) ?? []).flatMap((name) => resolve(name, one) ?? []),
    )

  const isFunction = (symbol: TypeSymbol): boolean =>
    (symbol.flags & SymbolFlags.Value) !== 0 &&
    signaturesOf(symbol).length > 0 &&
    !declarationsOf(symbol).some((one) => one.getText().startsWith('export abstract'))

  const readType = (symbol: TypeSymbol): Pick<Subject, 'code' | 'members'> => {
    const [one] = declarationsOf(symbol)
    if (one === undefined || tagOf(symbol, 'opaque') !== undefined) return { code: [], members: [] }
    const head = `type ${symbol.name}${genericsOf(one)}`
    const type = checker.getDeclaredTypeOfSymbol(symbol)
    const all = membersOf(symbol)
    const described = all.filter(({ about, initial }) => about !== '' || !['', 'required'].includes(initial))
    // A table would lose which members of a union go together.
    if (all.length > 0 && !type?.isUnionType()) {
      if (described.length > 0) return { code: one.typeParameters ? [codeOf(head, symbol)] : [], members: all }
      const fields = all.map(({ name, initial, type }) => `${name}${initial === '' ? '?' : ''}: ${type.text}`)
      const uses = all.flatMap(({ type }) => type.uses)
      return { code: [{ text: `${head} = { ${fields.join('; ')} }`, uses }], members: [] }
    }
    const declared = declaredType(symbol)
    const choices = typeNamesIn(declared).length > 0 ? choicesOf(type).join(' | ') : ''
    return { code: [codeOf(`${head} =${casesOf(one) ?? ` ${choices || declared}`}`, symbol)], members: described }
  }

  const readSubject = (symbol: TypeSymbol): Subject => {
    const { name } = symbol
    const empty = { code: [], members: [], optionTypes: [], methods: [] }
    const subject = { id: remember(symbol), name, about: aboutOf(symbol), example: tagOf(symbol, 'example'), ...empty }
    if (symbol.flags & SymbolFlags.Variable && !isFunction(symbol)) return { ...subject, kind: 'constant' }
    if (!isFunction(symbol)) return { ...subject, kind: 'type', ...readType(symbol) }
    const isClass = (symbol.flags & SymbolFlags.Class) !== 0
    const options = optionTypesOf(symbol)
    return {
      ...subject,
      kind: 'function',
      code: readSignatures(symbol, (takes, returns) =>
        isClass ? `new ${name}${takes}` : `${name}${takes}: ${returns}`,
      ),
      members: options.flatMap(membersOf),
      optionTypes: options.map(idOf),
      methods: isClass ? membersOf(symbol) : [],
    }
  }

  return {
    /** The names and ids of what a file exports. `isValue`: it exists at run time. */
    exportsOf: (file: string): readonly { readonly name: string; readonly id: string; readonly isValue: boolean }[] =>
      exportsOf(file)
        .filter(isShown)
        .map((one) => ({
          name: one.name,
          id: remember(one),
          isValue: (one.flags & SymbolFlags.Variable) !== 0 || isFunction(one),
        })),
    /** Reads an export, or a type that some code uses. Throws if its comment keeps it from the reference. */
    read: (id: string): Subject => {
      const symbol = symbols.get(id)
      if (symbol === undefined || !isShown(symbol))
        throw new Error(`The reference shows a signature with ${id}, but not this type. Hide the member that uses it.`)
      return readSubject(symbol)
    },
    /** The members of a constant. */
    readConstant: (file: string, name: string): readonly Member[] =>
      exportsOf(file).flatMap((one) => (one.name === name ? membersOf(one) : [])),
  }
}
