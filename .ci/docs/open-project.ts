import { join } from 'node:path'
import { API, SignatureKind, SymbolFlags, type Symbol as TypeSymbol } from 'typescript/sync'

export type Text = { readonly getText: () => string; readonly getFullText: () => string }

/** The part of a declaration that is used here. */
export type Declaration = Text & {
  readonly name?: Text
  readonly type?: Text
  readonly typeParameters?: readonly Text[]
  readonly parameters?: unknown
  readonly dotDotDotToken?: unknown
  readonly questionToken?: unknown
  readonly initializer?: unknown
}

export type Project = ReturnType<typeof openProject>

const ROOT = join(import.meta.dirname, '../..')

/** Opens the sources with the TypeScript compiler, and answers questions about their names. Close it at the end. */
export function openProject() {
  const api = new API({ cwd: ROOT })
  // Its settings leave out the types of other packages. They take half a minute, and only their names are shown.
  const config = join(import.meta.dirname, 'tsconfig.json')
  const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config)
  if (project === undefined) throw new Error(`${config} cannot be read`)
  const { checker, program } = project

  /** What an import or a re-export stands for. */
  const original = (symbol: TypeSymbol): TypeSymbol =>
    symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

  return {
    checker,
    close: () => api.close(),

    exportsOf: (file: string): readonly TypeSymbol[] => {
      const source = program.getSourceFile(join(ROOT, file))
      const module = source && checker.getSymbolAtLocation(source)
      if (module === undefined) throw new Error(`${file} exports nothing`)
      return checker.getExportsOfModule(module).map(original)
    },

    declarationsOf: (symbol: TypeSymbol): readonly Declaration[] =>
      symbol.declarations.flatMap((one) => (one.resolve(project) as Declaration | undefined) ?? []),

    /** The text of a tag in the comment, such as `@default`. Undefined if there is no such tag. */
    tagOf: (symbol: TypeSymbol, tag: string): string | undefined => {
      const found = symbol.getJsDocTags(checker).find(({ name }) => name === tag)
      const text = found && (found.text ?? '')
      return tag === 'example' ? text?.trim() : text?.replace(/\s+/g, ' ')
    },

    /** The type that `name` means where `place` is declared. */
    resolve: (name: string, place: TypeSymbol): TypeSymbol | undefined => {
      const found = checker.resolveName(name, SymbolFlags.Type, place.declarations[0]?.resolve(project))
      return found && original(found)
    },

    /** The overloads of a function, or of the constructor of a class. */
    signaturesOf: (symbol: TypeSymbol) => {
      const type = checker.getTypeOfSymbol(symbol)
      const kind = symbol.flags & SymbolFlags.Class ? SignatureKind.Construct : SignatureKind.Call
      return (type === undefined ? [] : checker.getSignaturesOfType(type, kind)).map((signature) => ({
        signature,
        declaration: signature.declaration?.resolve(project) as Declaration | undefined,
      }))
    },
  }
}

/** Whether this package declares it. */
export function isOwn({ declarations }: TypeSymbol): boolean {
  return (
    declarations.length > 0 && !declarations.some(({ path }) => /\/lib\.[\w.]+\.d\.ts$|\/node_modules\//.test(path))
  )
}

/** Tells apart two things of one name. */
export function idOf({ name, declarations }: TypeSymbol): string {
  return `${declarations[0]?.path}#${name}`
}
