import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  API,
  type Checker,
  type Symbol as Member,
  SignatureKind,
  SymbolFlags,
  type Type,
  TypeFlags,
} from 'typescript/sync'
import { inject } from 'vitest'
import { ROOT } from '../../support/project/released.ts'

/** A copy of the sources, and the file of each entry of its package. */
export type Sources = { readonly folder: string; readonly entries: Readonly<Record<string, string>> }

/** Who makes values of a type. `unknown`: the type is only compared by its name. */
type Maker = 'user' | 'package' | 'unknown'
const OTHER = { user: 'package', package: 'user', unknown: 'unknown' } as const

/** The package only passes these on. So they contain no value that the program did not put there itself. */
const MADE_BY_USERS = ['NewEvent']

/**
 * Lists what a program for `before` can notice in the types of `after`: an export, member, parameter or text that is
 * gone, a member that the program must now give, and a value of another kind. Types of other packages are not compared,
 * nor are the names and the opaque types that the reference of `before` leaves out.
 */
export function compareTypes(before: Sources, after: Sources): string[] {
  const config = join(mkdtempSync(join(inject('testFiles'), 'types-')), 'tsconfig.json')
  const include = [before, after].flatMap(({ folder }) => ['src', 'cdk', 'functions'].map((part) => join(folder, part)))
  writeFileSync(config, JSON.stringify({ extends: join(ROOT, '.ci/docs/tsconfig.json'), include }))
  const api = new API({ cwd: ROOT })
  try {
    const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config)
    if (project === undefined) throw new Error(`${config} cannot be read`)
    const { checker, program } = project
    const exportsOf = ({ folder, entries }: Sources, entry: string): Map<string, Member> => {
      const file = program.getSourceFile(join(folder, entries[entry] ?? ''))
      const module = file && checker.getSymbolAtLocation(file)
      if (module === undefined) throw new Error(`${folder} has no entry ${entry}`)
      const original = (one: Member) => (one.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one)
      return new Map(checker.getExportsOfModule(module).map((one) => [one.name, original(one)]))
    }
    const { breaks, compare, typesOf } = createComparison(checker)
    for (const entry of Object.keys(before.entries)) {
      const current = exportsOf(after, entry)
      for (const [name, old] of exportsOf(before, entry)) {
        if (!isDocumented(checker, old)) continue
        const now = current.get(name)
        if (now === undefined) breaks.add(`${entry}: ${name} is gone`)
        else if (old.flags & SymbolFlags.Value && !(now.flags & SymbolFlags.Value))
          breaks.add(`${entry}: ${name} is only a type`)
        else if (old.flags & SymbolFlags.Value) compare(name, typesOf([old]), typesOf([now]), 'package')
        else compare(name, [checker.getDeclaredTypeOfSymbol(old)], [checker.getDeclaredTypeOfSymbol(now)], 'unknown')
      }
    }
    return [...breaks].sort()
  } finally {
    api.close()
  }
}

const hasTag = (checker: Checker, member: Member, ...tags: string[]): boolean =>
  member.getJsDocTags(checker).some(({ name }) => tags.includes(name))

const isDocumented = (checker: Checker, member: Member): boolean => !hasTag(checker, member, 'hidden', 'deprecated')

/** Compares lists of types, because a member can have another type in each part of a union. */
function createComparison(checker: Checker) {
  const breaks = new Set<string>()
  const seen = new Set<string>()
  const typesOf = (members: readonly Member[]) => members.flatMap((one) => checker.getTypeOfSymbol(one) ?? [])
  const partsOf = (types: Type[]) => [...new Set(types.flatMap((one) => (one.isUnionType() ? one.getTypes() : [one])))]
  const isObject = (type: Type) => type.isObjectType() || type.isIntersectionType()
  const isOurs = (member: Member) => !member.declarations[0]?.path.includes('/node_modules/')
  const isPublic = (member: Member) =>
    !/^(__|#)/.test(member.name) &&
    !/^private /.test((member.valueDeclaration?.resolve() as { getText?: () => string })?.getText?.() ?? '')
  const membersOf = (objects: Type[]) =>
    Map.groupBy(
      objects
        .flatMap((one) => checker.getPropertiesOfType(one))
        .filter(isOurs)
        .filter(isPublic),
      ({ name }) => name,
    )
  const isRequired = (members: Member[] = [], objects: Type[]) =>
    members.length === objects.length && members.every(({ flags }) => !(flags & SymbolFlags.Optional))

  function compare(place: string, oldTypes: Type[], newTypes: Type[], maker: Maker): void {
    const [old, now] = [partsOf(oldTypes), partsOf(newTypes)]
    if (
      old.length === 0 ||
      [...old, ...now].some(({ flags }) => flags & (TypeFlags.AnyOrUnknown | TypeFlags.Instantiable))
    )
      return
    comparePlain(place, old, now, maker)
    const [oldObjects, newObjects] = [old.filter(isObject), now.filter(isObject)]
    const pair = `${oldObjects.map(({ id }) => id)} ${newObjects.map(({ id }) => id)} ${maker}`
    if (oldObjects.length === 0 || seen.has(pair)) return
    seen.add(pair)
    const named = [...oldTypes, ...(oldObjects.length === 1 ? oldObjects : [])].map((one) => one.getAliasSymbol())
    const aliases = [...named, ...[...newTypes, ...newObjects].map((one) => one.getAliasSymbol())]
    if (aliases.some((alias) => alias !== undefined && hasTag(checker, alias, 'opaque'))) return
    const name = named.find((alias) => alias !== undefined && isOurs(alias))?.name ?? place
    compareMembers(name, oldObjects, newObjects, MADE_BY_USERS.includes(name) ? 'user' : maker)
    compareCalls(name, oldObjects, newObjects, maker)
    const contents = (types: Type[]) =>
      types.flatMap((one) => (one.isTypeReference() ? checker.getTypeArguments(one) : []))
    compare(name, contents(oldObjects), contents(newObjects), maker)
  }

  function comparePlain(place: string, old: Type[], now: Type[], maker: Maker): void {
    const outside = (types: Type[], all: Type[]) =>
      types.filter((one) => !isObject(one) && !all.some((other) => checker.isTypeAssignableTo(one, other)))
    for (const type of outside(old, now))
      if (maker === 'user' || type.isStringLiteralType()) breaks.add(`${place} cannot be ${checker.typeToString(type)}`)
    // A result may get more texts, such as a new state. Nobody reads a result that was `void`.
    if (maker !== 'package' || old.some(({ flags }) => flags & TypeFlags.Void)) return
    const wasText = old.some((type) => type.isStringLiteralType())
    for (const type of outside(now, old))
      if (!(wasText && type.flags & TypeFlags.StringLike)) breaks.add(`${place} can be ${checker.typeToString(type)}`)
  }

  function compareMembers(place: string, oldObjects: Type[], newObjects: Type[], maker: Maker): void {
    const [old, now] = [membersOf(oldObjects), membersOf(newObjects)]
    for (const [name, members] of old) {
      if (!members.every((one) => isDocumented(checker, one))) continue
      const current = now.get(name)
      if (current === undefined) breaks.add(`${place}.${name} is gone`)
      else compare(`${place}.${name}`, typesOf(members), typesOf(current), maker)
    }
    if (maker !== 'user') return
    for (const [name, members] of now)
      if (!old.has(name) && isRequired(members, newObjects)) breaks.add(`${place}.${name} is required`)
  }

  function compareCalls(place: string, oldObjects: Type[], newObjects: Type[], maker: Maker): void {
    const [old = [], now = []] = [oldObjects, newObjects].map((objects) =>
      objects.flatMap((one) =>
        [SignatureKind.Call, SignatureKind.Construct].flatMap((kind) => checker.getSignaturesOfType(one, kind)),
      ),
    )
    if (old.length === 0) return
    if (now.length === 0) breaks.add(`${place} cannot be called`)
    const count = Math.max(...[...old, ...now].map(({ parameters }) => parameters.length))
    for (let n = 0; n < count; n++) {
      const parameter = (all: typeof old) =>
        all.flatMap((one) =>
          n < one.parameters.length || one.hasRestParameter ? (checker.getParameterType(one, n) ?? []) : [],
        )
      const leftOut = maker === 'package' && parameter(old).length === 0 ? [checker.getUndefinedType()] : []
      compare(`${place}(${n})`, [...parameter(old), ...leftOut], parameter(now), OTHER[maker])
    }
    const results = (all: typeof old) => all.flatMap((one) => checker.getReturnTypeOfSignature(one) ?? [])
    compare(`${place}()`, results(old), results(now), maker)
  }

  return { breaks, compare, typesOf }
}
