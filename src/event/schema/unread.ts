import { isObject } from '../../base/members.ts'
import { type Comparison, compare, isOpaque, respellings, valuesIn } from './compare.ts'
import { passingAnyValue } from './passing.ts'
import { isProperty, outside, ownersOf, type Place, placesIn } from './places.ts'
import { countReads, findSearched } from './reads.ts'
import { isValid, type Trial } from './trial.ts'

/** `unread` has the paths of the properties that a schema never reads. `removable` has those that it surely strips. */
type Unread = { readonly unread: ReadonlySet<string>; readonly removable: Place[] }

/**
 * Which of the properties without a counterpart does the schema never read? It strips those, with three exceptions.
 *
 *   1. The output can hide the object that has the property.
 *   2. The property is in a list that has lost items. A filter may have dropped its item before the item was checked.
 *   3. The schema does not check that object, as with `unknown` or a fallback.
 */
export async function findUnread(trial: Trial, root: Place, found: Comparison): Promise<Unread> {
  const unpaired = [...found.missing, ...found.reshaped].flatMap((place) => [place, ...placesIn(place)])
  const suspects = unpaired.filter(isProperty)
  const reads = suspects.length === 0 ? undefined : await countReads(trial, suspects)
  const all = reads?.isValid ? suspects.filter(({ path }) => !reads.counts.has(path)) : []
  const unread = new Set(all.map(({ path }) => path))
  if (all.length === 0) return { unread, removable: [] }

  const outermost = all.filter((place) => !ownersOf(place).some(({ path }) => unread.has(path)))
  const visible = withoutHidden(outermost, root, trial.output)
  const checked = withoutFiltered(visible, unpaired, root.value, trial.output)
  return { unread, removable: await withoutUnopened(trial, checked) }
}

/** What replaces a single value, such as a `URL`, is trusted not to hold an object that the output shows as well. */
function withoutHidden(places: Place[], root: Place, output: unknown): Place[] {
  if (!valuesIn(output).some(isOpaque)) return places
  const { missing, added, newForms } = compare(root, output, respellings)
  if (valuesIn([newForms, added.map(({ value }) => value)]).some(isOpaque)) return []

  const inShownObjects = new Set(missing.map(({ path }) => path))
  return places.filter(({ path }) => inShownObjects.has(path))
}

/** An `unpaired` list may only be renamed. It counts as whole if the output has as many lists of its length as the data. */
function withoutFiltered(places: Place[], unpaired: Place[], data: unknown, output: unknown): Place[] {
  const lists = unpaired.filter(({ value }) => isListOfObjects(value))
  if (lists.length === 0) return places

  // A list that is stripped as a whole was not filtered.
  const stripped = new Set(places.map(({ value }) => value))
  const given = listsByLength(valuesIn(data))
  const left = listsByLength([...valuesIn(output), ...valuesIn(stripped)])
  const lengths = given.keys().filter((length) => (left.get(length)?.length ?? 0) < (given.get(length)?.length ?? 0))
  const lost = new Set(lengths)

  const filtered = new Set(lists.filter(({ value }) => lost.has(Object(value).length)).map(({ path }) => path))
  return places.filter((place) => !ownersOf(place).some(({ path }) => filtered.has(path)))
}

const isListOfObjects = (value: unknown): value is unknown[] => Array.isArray(value) && value.some(isObject)
const listsByLength = (values: unknown[]): Map<number, unknown[]> =>
  Map.groupBy(values.filter(isListOfObjects), ({ length }) => length)

/** If the schema reads nothing of an object, it must look for a field in it, and reject other values in its place. */
async function withoutUnopened(trial: Trial, places: Place[]): Promise<Place[]> {
  const unopened: Place[] = []
  for (const [owner, { length }] of Map.groupBy(places, ({ parent }) => parent))
    if (owner && length === Object.keys(Object(owner.value)).length) unopened.push(owner)

  const searched = await findSearched(trial, unopened)
  const checked = outside(searched, await passingAnyValue(trial, searched, isValid))
  return outside(places, outside(unopened, checked))
}
