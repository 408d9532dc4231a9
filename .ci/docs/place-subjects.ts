import { ELSEWHERE, ENTRY_PAGES, type EntryPage } from './entry-pages.ts'
import type { Subject, Types } from './read-types.ts'

/** A subject with its place in the reference. `entry` exports it. A type that no entry exports has none. */
export type Section = Subject & {
  readonly file: string
  readonly heading: string
  readonly entry: string | undefined
  readonly isFirst: boolean
}

export type Layout = {
  /** In the order in which they are printed. */
  readonly sections: readonly Section[]
  /** The page and anchor for the id of each subject, and of each type of options. */
  readonly targets: ReadonlyMap<string, { readonly name: string; readonly url: string }>
}

const KINDS = ['function', 'constant', 'type']

export const urlOf = ({ file, heading }: Section): string => `${file}#${heading.toLowerCase().replaceAll(' ', '-')}`

/**
 * Gives each exported function and constant a place, and each type that their signatures and members lead to. So the
 * reference describes every type that it names, and no other. `extra` adds types, by name, with the page of each.
 */
export function placeSubjects(
  types: Types,
  files: Readonly<Record<string, string>>,
  extra: Readonly<Record<string, string>>,
): Layout {
  const exported = Object.entries(files)
    .flatMap(([entry, file]) => types.exportsOf(file).map((one) => ({ ...one, entry, page: pageOf(entry) })))
    .map((one) => ({ ...one, isFirst: one.page.first.some(([name]) => name === one.name) }))
    .toSorted((a, b) => Number(b.isFirst) - Number(a.isFirst) || order(a.page) - order(b.page))
  const placed = new Map<string, Section>()
  const targets = new Map<string, { name: string; url: string }>()

  const place = (id: string, from: EntryPage): void => {
    // An entry can export its own form of a type under the same name. Users know only that one.
    const twin = exported.find((one) => one.page === from && id.endsWith(`#${one.name}`))
    if (twin !== undefined && !exported.some((one) => one.id === id)) {
      if (!targets.has(twin.id)) place(twin.id, from)
      return void targets.set(id, targets.get(twin.id) ?? { name: twin.name, url: from.file })
    }
    const { entry, page = from, isFirst = false } = exported.find((one) => one.id === id) ?? {}
    const subject = types.read(id)
    const { name, kind } = subject
    const elsewhere = ELSEWHERE[name]
    if (elsewhere !== undefined) return void targets.set(id, { name, url: elsewhere })
    const file = extra[name] ?? (kind === 'type' && !isFirst ? page.types?.file : undefined) ?? page.file
    // An anchor has no capitals, so `sqsRecord` and `SqsRecord` would have the same one.
    const isTaken = [...placed.values()].some(
      (one) => one.file === file && one.name.toLowerCase() === name.toLowerCase(),
    )
    const section = { ...subject, file, heading: isTaken ? `${name} type` : name, entry, isFirst }
    placed.set(id, section)
    targets.set(id, { name, url: urlOf(section) })
    for (const options of subject.optionTypes)
      if (!targets.has(options)) targets.set(options, { name: options.replace(/.*#/, ''), url: urlOf(section) })
  }

  const roots = exported.filter(({ isValue, isFirst, name }) => isValue || isFirst || name in extra)
  for (const { id, page } of roots) if (!targets.has(id)) place(id, page)
  // The loop also visits what it adds.
  for (const { code, members, methods, file } of placed.values()) {
    const from = ENTRY_PAGES.find((page) => page.file === file || page.types?.file === file) ?? pageOf('index')
    const uses = [...code, ...[...members, ...methods].map(({ type }) => type)].flatMap(({ uses }) => uses)
    for (const id of uses) if (!targets.has(id)) place(id, from)
  }
  return { sections: [...placed.values()].toSorted(compareSections), targets }
}

const order = (page: EntryPage): number => ENTRY_PAGES.indexOf(page)

function pageOf(entry: string): EntryPage {
  const page = ENTRY_PAGES.find(({ entries }) => entries.includes(entry))
  if (page === undefined) throw new Error(`Add the entry "${entry}" to a page in .ci/docs/entry-pages.ts`)
  return page
}

/** By page. On a page, the first names in their order, then functions, constants and types, each by name. */
function compareSections(a: Section, b: Section): number {
  const files = ENTRY_PAGES.flatMap(({ file, types }) => [file, types?.file])
  const firsts = ENTRY_PAGES.flatMap(({ first }) => first.map(([name]) => name))
  const rank = ({ isFirst, name, kind }: Section): number =>
    isFirst ? firsts.indexOf(name) : firsts.length + KINDS.indexOf(kind)
  return files.indexOf(a.file) - files.indexOf(b.file) || rank(a) - rank(b) || a.name.localeCompare(b.name, 'en')
}
