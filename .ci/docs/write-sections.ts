import { findRepeats } from './find-repeats.ts'
import { fence, link, quote, writeRows } from './markdown.ts'
import { type Layout, type Section, urlOf } from './place-subjects.ts'
import type { Code, Member } from './read-types.ts'

const SHARED_URL = 'README.md#options-of-many-functions'

/** A type such as `Backoff`, `Handler[]` or `Route | Route[]` is a link itself. Others are linked below their table. */
const isLink = ({ text, uses }: Code): boolean => uses.length === 1 && !/[({]/.test(text)

const fieldName = ({ name, initial }: Member): string => (initial === 'required' ? name : `${name}?`)

const requiredFirst = (members: readonly Member[]): readonly Member[] => [
  ...members.filter(({ initial }) => initial === 'required'),
  ...members.filter(({ initial }) => initial !== 'required'),
]

/** Writes the section of each subject. */
export function createWriter({ sections, targets }: Layout) {
  const { common, divide } = findRepeats(sections)

  const writeType = (type: Code, file: string): string => {
    const url = isLink(type) ? targets.get(type.uses[0] ?? '')?.url : undefined
    return url === undefined ? quote(type.text) : link(quote(type.text), url, file)
  }

  const writeOptions = (members: readonly Member[], file: string): string =>
    writeRows(
      ['option', 'type', 'default', 'what it does'],
      requiredFirst(members).map(({ name, type, initial, about }) => [
        quote(name),
        writeType(type, file),
        initial,
        about,
      ]),
    )

  /** Neighbors of one type that need no comment share a row. */
  const writeFields = (members: readonly Member[], file: string): string => {
    const rows: [names: string, type: string, about: string][] = []
    for (const member of requiredFirst(members)) {
      const { initial } = member
      const about =
        initial === '' || initial === 'required' ? member.about : `${member.about} Default: ${initial}.`.trim()
      const [name, type, last] = [quote(fieldName(member)), writeType(member.type, file), rows.at(-1)]
      if (about === '' && last?.[2] === '' && last[1] === type) last[0] += `, ${name}`
      else rows.push([name, type, about])
    }
    return writeRows(['member', 'type', 'what it is'], rows)
  }

  const writeSection = (section: Section, note: string): readonly string[] => {
    const { file, kind, code, methods } = section
    const names = (members: readonly Member[]) =>
      requiredFirst(members)
        .map((one) => quote(kind === 'function' ? one.name : fieldName(one)))
        .join(', ')
    const { own, shared, like } = divide(section)
    const unlinked = [...code, ...[...own, ...methods].map(({ type }) => type).filter((type) => !isLink(type))]
    const used = [...new Set(unlinked.flatMap(({ uses }) => uses))]
      .filter((id) => id !== section.id && !section.optionTypes.includes(id))
      .flatMap((id) => targets.get(id) ?? [])
    const also = own.length === 0 ? 'It has' : 'It also has'
    return [
      `### ${section.heading}`,
      code.length === 0 ? '' : fence('typescript', code.map(({ text }) => text).join('\n')),
      `${section.about} ${note}`.trim(),
      section.example === undefined ? '' : fence('typescript', section.example),
      kind === 'function' ? writeOptions(own, file) : writeFields(own, file),
      [
        like === undefined
          ? ''
          : `${also} ${like.isWhole ? 'all members of' : `${names(like.members)}, as in`} ${link(like.model.name, urlOf(like.model), file)}.`,
        shared.length === 0 ? '' : `${link('Common options', SHARED_URL, file)}: ${names(shared)}.`,
      ]
        .join(' ')
        .trim(),
      writeFields(methods, file),
      ...[...own, ...methods].flatMap(({ name, example }) =>
        example === undefined ? [] : [`Example of ${quote(name)}:`, fence('typescript', example)],
      ),
      used.length === 0 ? '' : `Types: ${used.map(({ name, url }) => link(name, url, file)).join(', ')}.`,
    ]
  }

  return { writeSection, writeShared: (): string => writeOptions(common, 'README.md') }
}
