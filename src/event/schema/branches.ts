import { isObject } from '../../base/members.ts'
import type { Description } from './description.ts'
import type { Place } from './places.ts'

/** The descriptions that all apply to a value, once one side of each union is chosen. Empty if nothing describes it. */
export type Branch = readonly Description[]
/** `branches` are those that the value at a place can take. */
type Choice = { readonly branches: readonly Branch[]; readonly isPreprocessed: boolean }

const UNDESCRIBED: readonly Branch[] = [[]]
/** An intersection of unions can have exponentially many branches. */
const MAX_BRANCHES = 10_000

const expanded = new WeakMap<Description, readonly Branch[]>()
/** A place belongs to one write, and so to one schema. */
const chosen = new WeakMap<Place, Choice>()

/** Returns what the input's description says about a place: one entry for each branch that its owner can take. */
export function declarationsAt(input: Description, place: Place): Branch[] {
  const owners = place.parent ? choiceAt(input, place.parent).branches : UNDESCRIBED
  return owners.map((owner) => declarationsIn(input, owner, place))
}

/**
 * Like `declarationsAt`, but behind a `preprocess` it leaves out the branches whose discriminator the data contradicts.
 * That is a guess, because the `preprocess` can change a discriminator.
 */
export function likelyDeclarationsAt(input: Description, place: Place): Branch[] {
  return likelyBranchesAt(input, place.parent).map((owner) => declarationsIn(input, owner, place))
}

/** Whether an object around a place is changed before it is checked. */
export const isBehindPreprocess = (input: Description, { parent }: Place): boolean =>
  parent !== undefined && choiceAt(input, parent).isPreprocessed

/** Returns all that any branch says about a place, under any spelling of its names. */
export function descriptionsLike(root: Description, { parent, name, value }: Place): Description[] {
  const allIn = (member: Description): Description[] =>
    branchesOf(root, member).flatMap((branch) => withChosen(root, branch, value).flat())
  if (parent === undefined) return allIn(root)
  const letters = lettersOf(name)
  const membersOf = ({ items, properties = {} }: Description): Description[] => {
    if (Array.isArray(parent.value)) return isObject(items) ? [items] : []
    return Object.entries(properties).flatMap(([other, member]) => (lettersOf(other) === letters ? member : []))
  }
  const members = new Set(descriptionsLike(root, parent).flatMap(membersOf))
  return [...members].flatMap(allIn)
}

/** Whether a side of this union can accept a missing value, and leave it without a default. */
export function hasSideWithout(
  root: Description,
  union: Description,
  isDefault: (one: Description) => boolean,
): boolean {
  const isLax = (one: Description): boolean => Boolean(one.isOptional ?? one.getDefault ?? one.getFallback)
  const isTyped = (one: Description): boolean => (one.type ?? choicesOf(one)) !== undefined
  const sides = (union.anyOf ?? union.oneOf ?? []).filter(isObject).map((side) => partsOf(root, side))
  return sides.some((parts) => !parts.some(isDefault) && (parts.some(isLax) || !parts.some(isTyped)))
}

const lettersOf = (name: string): string => name.replace(/[^\p{L}\d]/gu, '').toLowerCase()
const partsOf = (root: Description, description: Description): Description[] => branchesOf(root, description).flat()
const declarationsIn = (root: Description, owner: Branch, place: Place): Branch =>
  membersAt(root, owner, place).flatMap((member) => partsOf(root, member))

function choiceAt(input: Description, place: Place): Choice {
  const choice = chosen.get(place) ?? choose(input, place)
  chosen.set(place, choice)
  return choice
}

function choose(input: Description, place: Place): Choice {
  const owners = place.parent ? choiceAt(input, place.parent).branches : UNDESCRIBED
  const all = branchesIn(input, owners, place)

  const isMoved = isBehindPreprocess(input, place)
  const fitting = isMoved ? all : all.filter((branch) => mayTake(branch, place.value))
  const branches = fitting.length > 0 ? fitting : all
  return { branches, isPreprocessed: isMoved || branches.some((parts) => parts.some((one) => one.isPreprocessed)) }
}

function likelyBranchesAt(input: Description, place: Place | undefined): readonly Branch[] {
  if (place === undefined) return UNDESCRIBED
  const all = branchesIn(input, likelyBranchesAt(input, place.parent), place)
  const likely = all.filter((branch) => !branch.some((one) => contradicts(one, place.value)))
  return likely.length > 0 ? likely : all
}

function branchesIn(input: Description, owners: readonly Branch[], place: Place): readonly Branch[] {
  const inOwner = (owner: Branch): readonly Branch[] =>
    combine(membersAt(input, owner, place).map((member) => branchesOf(input, member)))
  const branches = [...new Set(owners.flatMap(inOwner))]
  // Behind a `preprocess`, the schema gets another value.
  if (isBehindPreprocess(input, place)) return limited(branches)
  return limited(branches.flatMap((branch) => withChosen(input, branch, place.value)))
}

/** Adds the schemas that are chosen for this value, as by a `lazy` of Valibot that reads its input. */
function withChosen(root: Description, branch: Branch, value: unknown): readonly Branch[] {
  const choosers = branch.flatMap(({ describeFor }) => describeFor ?? [])
  if (choosers.length === 0 || branch.some(({ isPreprocessed }) => isPreprocessed)) return [branch]
  try {
    const added = choosers.map((describeFor) =>
      branchesOf(root, describeFor(value)).flatMap((inner) => withChosen(root, inner, value)),
    )
    return combine([[branch], ...added])
  } catch {
    // An earlier side of a union can have taken a value that this one does not expect.
    return [branch]
  }
}

function membersAt(root: Description, owner: Branch, { parent, name }: Place): Description[] {
  if (parent === undefined) return [root]
  return owner.flatMap(({ prefixItems, items, properties = {}, additionalProperties }) => {
    const property = Object.hasOwn(properties, name) ? properties[name] : additionalProperties
    const member = Array.isArray(parent.value) ? (prefixItems?.[Number(name)] ?? items) : property
    return isObject(member) ? [member] : []
  })
}

function branchesOf(root: Description, description: Description): readonly Branch[] {
  const found = expanded.get(description)
  if (found) return found
  // This ends the recursion if a union refers to itself.
  expanded.set(description, UNDESCRIBED)

  const { anyOf, oneOf, allOf = [], $ref } = description
  const referenced = $ref === '#' ? root : root.$defs?.[$ref?.replace('#/$defs/', '') ?? '']
  const unions = [anyOf, oneOf, referenced && [referenced], ...allOf.map((part) => [part])]
  const sides = unions.flatMap((union) =>
    union ? [union.filter(isObject).flatMap((one) => branchesOf(root, one))] : [],
  )
  const branches = combine([[[description]], ...sides])
  expanded.set(description, branches)
  return branches
}

/** Returns each way to take one branch from each list. */
function combine([first = UNDESCRIBED, ...others]: (readonly Branch[])[]): readonly Branch[] {
  return others.reduce((all, next) => limited(all.flatMap((one) => next.map((other) => [...one, ...other]))), first)
}

const limited = (branches: readonly Branch[]): readonly Branch[] =>
  branches.length === 0 || branches.length > MAX_BRANCHES ? UNDESCRIBED : branches

/** False only if the branch surely rejects this object or list: by its type, a missing property or a discriminator. */
function mayTake(branch: Branch, value: unknown): boolean {
  if (branch.some(({ isPreprocessed }) => isPreprocessed)) return true
  return branch.every((description) => {
    const { type, properties = {}, required = [] } = description
    if (type !== undefined && ![type].flat().includes(Array.isArray(value) ? 'array' : 'object')) return false
    if (choicesOf(description)?.some(isObject) === false) return false

    return required.every((name) => {
      const field = properties[name]
      if (field === undefined || isLenient(field)) return true
      const given: unknown = Object(value)[name]
      return choicesOf(field)?.includes(given) ?? (given !== undefined || field.type === undefined)
    })
  })
}

function contradicts({ properties = {} }: Description, value: unknown): boolean {
  return Object.entries(properties).some(([name, field]) => {
    const given: unknown = Object(value)[name]
    return given !== undefined && choicesOf(field)?.includes(given) === false
  })
}

const isLenient = ({ getFallback, isPreprocessed }: Description): boolean => Boolean(getFallback ?? isPreprocessed)
const choicesOf = (description: Description): readonly unknown[] | undefined =>
  'const' in description ? [description.const] : description.enum
