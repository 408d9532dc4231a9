import { isDeepStrictEqual } from 'node:util'
import { fence, link, quote, writeRows } from './markdown.ts'
import { type Layout, type Section, urlOf } from './place-subjects.ts'
import type { Code, Member } from './read-types.ts'

/** An option that so many functions have stands in one table for all. Elsewhere it is only named. */
const MANY = 4
/** If a section has so many members in common with an earlier one, it only names them. */
const MIN_COMMON = 3
const SHARED_URL = 'README.md#options-of-many-functions'

/** A type such as `Backoff`, `Handler[]` or `Route | Route[]` is a link itself. Others are linked below their table. */
const isLink = ({ text, uses }: Code): boolean => uses.length === 1 && !/[({]/.test(text)

const fieldName = ({ name, initial }: Member): string => (initial === 'required' ? name : `${name}?`)

/** Equal, except that one of the two may be optional. */
function isSame(a: Member, b: Member): boolean {
  const facts = (member: Member) => ({ ...member, initial: member.initial.replace(/^required$/, '') })
  return a.name === b.name && isDeepStrictEqual(facts(a), facts(b))
}

/** Writes the section of each subject. */
export function createWriter({ sections, targets }: Layout) {
  const options = sections.flatMap(({ kind, members }) => (kind === 'function' ? members : []))
  const equal = Map.groupBy(options, (option) => JSON.stringify(option))
  const shared = [...equal.values()].flatMap((same) => (same.length < MANY ? [] : same.slice(0, 1)))

  const writeType = (type: Code, file: string): string => {
    const url = isLink(type) ? targets.get(type.uses[0] ?? '')?.url : undefined
    return url === undefined ? quote(type.text) : link(quote(type.text), url, file)
  }

  const writeOptions = (members: readonly Member[], file: string): string =>
    writeRows(
      ['option', 'type', 'default', 'what it does'],
      members.map(({ name, type, initial, about }) => [quote(name), writeType(type, file), initial, about]),
    )

  /** Members of one type that need no comment share a row. */
  const writeFields = (members: readonly Member[], file: string): string => {
    const defaultOf = ({ initial }: Member) => (initial === '' || initial === 'required' ? '' : ` Default: ${initial}.`)
    const rows = Map.groupBy(members, (one) => (one.about + defaultOf(one) === '' ? one.type.text : one))
    return writeRows(
      ['member', 'type', 'what it is'],
      [...rows.values()].flatMap((same) =>
        same
          .slice(0, 1)
          .map((one) => [
            same.map(fieldName).map(quote).join(', '),
            writeType(one.type, file),
            `${one.about}${defaultOf(one)}`.trim(),
          ]),
      ),
    )
  }

  /** The section that describes most of these members: an earlier one, or a type that this one extends. */
  const findModel = (section: Section, members: readonly Member[]) => {
    const position = sections.indexOf(section)
    const canDescribe = (one: Section, index: number): boolean =>
      index < position ? !isPartOf(section, one) : isPartOf(one, section)
    const [best] = sections
      .filter((one, index) => one !== section && canDescribe(one, index))
      .map((model) => {
        const described = [...model.members, ...model.methods]
        return { model, common: members.filter((one) => described.some((other) => isSame(one, other))) }
      })
      .filter(({ common }) => common.filter(({ about }) => about !== '').length >= MIN_COMMON)
      .toSorted((a, b) => b.common.length - a.common.length)
    return best
  }

  const writeSection = (section: Section, note: string): readonly string[] => {
    const { file, kind, code, methods } = section
    const names = (members: readonly Member[]) =>
      members.map((one) => quote(kind === 'function' ? one.name : fieldName(one))).join(', ')
    const everywhere = section.members.filter((one) => shared.some((other) => isDeepStrictEqual(one, other)))
    const rest = section.members.filter((one) => !everywhere.includes(one))
    // The first names are what people look up most, so they list all their members.
    const { model, common = [] } = (section.isFirst ? undefined : findModel(section, rest)) ?? {}
    const own = rest.filter((one) => !common.includes(one))
    const unlinked = [...code, ...[...own, ...methods].map(({ type }) => type).filter((type) => !isLink(type))]
    const used = [...new Set(unlinked.flatMap(({ uses }) => uses))]
      .filter((id) => id !== section.id && !section.optionTypes.includes(id))
      .flatMap((id) => targets.get(id) ?? [])
    const also = own.length === 0 ? 'It has' : 'It also has'
    return [
      `### ${section.heading}`,
      code.length === 0 ? '' : fence('typescript', code.map(({ text }) => text).join('\n')),
      `${section.about} ${note}`.trim(),
      kind === 'function' ? writeOptions(own, file) : writeFields(own, file),
      [
        model === undefined ? '' : `${also} ${names(common)}, as in ${link(model.name, urlOf(model), file)}.`,
        everywhere.length === 0 ? '' : `${link('Common options', SHARED_URL, file)}: ${names(everywhere)}.`,
      ]
        .join(' ')
        .trim(),
      writeFields(methods, file),
      used.length === 0 ? '' : `Types: ${used.map(({ name, url }) => link(name, url, file)).join(', ')}.`,
    ]
  }

  return { writeSection, writeShared: (): string => writeOptions(shared, 'README.md') }
}

/** Whether `whole` is a type that adds members to the type `part`. */
function isPartOf(part: Section, whole: Section): boolean {
  if (part.kind !== 'type' || whole.kind !== 'type' || part.members.length >= whole.members.length) return false
  return part.members.every((one) => whole.members.some((other) => isSame(one, other)))
}
