import { isDeepStrictEqual } from 'node:util'
import type { Section } from './place-subjects.ts'
import type { Member } from './read-types.ts'

/** The members of a section, by where they are described. */
export type Division = {
  /** Here. */
  readonly own: readonly Member[]
  /** In the table for all functions. */
  readonly shared: readonly Member[]
  /** In another section. `isWhole`: these are all its members. */
  readonly like?: { readonly model: Section; readonly members: readonly Member[]; readonly isWhole: boolean }
}

/** An option that so many functions have stands in one table for all. Elsewhere it is only named. */
const MANY = 4
/** If a section has so many described members in common with another one, it only names them. */
const MIN_COMMON = 3

/** Decides where each member is described, so that the reference says it once. */
export function findRepeats(sections: readonly Section[]) {
  const options = sections.flatMap(({ kind, members }) => (kind === 'function' ? members : []))
  const equal = Map.groupBy(options, (option) => JSON.stringify(option))
  const common = [...equal.values()].flatMap((same) => (same.length < MANY ? [] : same.slice(0, 1)))
  const divisions = new Map<Section, Division>()

  const divide = (section: Section): Division => {
    const known = divisions.get(section)
    if (known !== undefined) return known
    // The first names of a page are complete on that page.
    const others = sections.filter((one) => !section.isFirst || (one.isFirst && one.file === section.file))
    const parts = others.filter((one) => isPartOf(one, section))
    for (const part of parts) divide(part)
    const shared = section.members.filter((one) => common.some((other) => isDeepStrictEqual(one, other)))
    const rest = section.members.filter((one) => !shared.includes(one))
    const [like] = [...divisions]
      .filter(([model]) => others.includes(model))
      .map(([model, { own }]) => {
        const isWhole = parts.includes(model)
        const described = isWhole ? model.members : [...own, ...model.methods]
        return { model, isWhole, members: rest.filter((one) => described.some((other) => isSame(one, other))) }
      })
      .filter(({ members }) => members.filter(({ about }) => about !== '').length >= MIN_COMMON)
      .toSorted((a, b) => b.members.length - a.members.length)
    const division = { shared, own: rest.filter((one) => !like?.members.includes(one)), ...(like && { like }) }
    divisions.set(section, division)
    return division
  }

  for (const section of sections) divide(section)
  return { common, divide }
}

/** Equal, except that one of the two may be optional. */
function isSame(a: Member, b: Member): boolean {
  const facts = (member: Member) => ({ ...member, initial: member.initial.replace(/^required$/, '') })
  return a.name === b.name && isDeepStrictEqual(facts(a), facts(b))
}

/** Whether `whole` is a type that adds members to the type `part`. */
function isPartOf(part: Section, whole: Section): boolean {
  if (part.kind !== 'type' || whole.kind !== 'type' || part.members.length >= whole.members.length) return false
  return (
    part.members.length > 0 && part.members.every((one) => whole.members.some((other) => isDeepStrictEqual(one, other)))
  )
}
