import { isObject } from '../../base/members.ts'
import { type Comparison, canHide, compare, respellings } from './compare.ts'
import { hasFallback, isUnchecked, surelyUndeclared } from './declared-properties.ts'
import { edited, nonsense, remove } from './edits.ts'
import { passing, passingAnyValue } from './passing.ts'
import { outside, ownersOf, type Place, pathsTo, placesAt, rootOf, valueAt } from './places.ts'
import { countReads } from './reads.ts'
import { isSame, isValid, run, type Trial } from './trial.ts'

/** What is known about data that has its defaults. `unread` has the paths of the properties that are never read. */
export type Findings = {
  readonly paired: Comparison
  readonly defaults: Place[]
  readonly unread: ReadonlySet<string>
  readonly isReshaped: boolean
}

/** `nulls` are declared, and fall back to no value. They can hold no secret, so they are stored as given. */
type Unused = { readonly unused: Place[]; readonly nulls: Place[] }
type Unstripped = { readonly declared: Place[]; readonly doubtful: Place[] }

/** Which of the `missing` properties does the schema strip, although it may read them? No other value changes its output. */
export async function findUnused(trial: Trial, findings: Findings): Promise<Unused> {
  const { paired, defaults, unread, isReshaped } = findings
  if (paired.missing.length === 0 || (await mayHaveMoved(trial, findings))) return { unused: [], nulls: [] }

  const unused = await passingAnyValue(trial, paired.missing, isSame)
  const read = unused.filter(({ path }) => !unread.has(path))
  if (read.length === 0) return { unused, nulls: [] }

  // An equal output proves nothing if a value may be hidden in it, or may have become a default.
  const values = new Set([...defaults, ...paired.added].map(({ value }) => likenessOf(value, isReshaped)))
  const isInDoubt =
    canHide(paired.replacements) || unused.some(({ value }) => values.has(likenessOf(value, isReshaped)))
  if (isInDoubt) return { unused: outside(unused, read), nulls: [] }

  const { declared, doubtful } = await findDeclared(trial, read, findings)
  const caught = read.filter((place) => hasFallback(trial.schema, place, trial.output))
  const nulls = declared.filter(({ value }) => value === null)
  return { unused: outside(unused, [...declared, ...doubtful, ...caught]), nulls }
}

/** Whether a missing value can be in a part of the output that has no counterpart, and that the schema does not check. */
async function mayHaveMoved(trial: Trial, { paired: { reshaped, added }, isReshaped }: Findings): Promise<boolean> {
  if (!isReshaped) return false
  if (reshaped.length > 0 || added.some(({ value }) => canHide(value))) return true
  return (await passing(trial, added, nonsense, isValid)).length > 0
}

/** All objects count as alike, because a renamed one can have gained defaults. After a reshaping, so do lists of one length. */
function likenessOf(value: unknown, isReshaped: boolean): unknown {
  if (Array.isArray(value)) return isReshaped ? `a list of ${value.length}` : value
  return isObject(value) ? Object : value
}

/**
 * Why does the schema read a property that it does not use? It may declare it, and fall back to no value. Such a
 * property is not stripped, and neither is one in doubt. The first rule that applies decides.
 *
 *   1. The output has its name, but only if the data has it.                       declared
 *   2. The schema reads each property of that object, to copy it.                  see {@link findDoubtful}
 *   3. The data is reshaped, or the output has a name without a value there.       declared
 *   4. Its type is `unknown`, so a transform omits it.                             stripped
 *   5. A branch of a plain union may have read it, and failed.                     stripped
 *   6. Otherwise.                                                                  declared
 */
async function findDeclared(trial: Trial, places: Place[], findings: Findings): Promise<Unstripped> {
  const { unset, withUnset } = findings.paired
  const echoed = await findEchoed(
    trial,
    places.filter(({ path }) => unset.has(path)),
  )
  const named = await withoutCopied(trial, outside(places, echoed))
  const moved = named.filter(
    ({ parent, path }) => findings.isReshaped || unset.has(path) || withUnset.has(parent?.path ?? ''),
  )
  const checked = outside(named, moved).filter((place) => !isUnchecked(trial.schema, place))
  return {
    declared: [...echoed, ...moved, ...(await withoutTried(trial, checked))],
    doubtful: findDoubtful(trial, outside(places, [...echoed, ...named]), findings),
  }
}

/**
 * No run shows which names are declared behind a copy. After a reshaping, only the schema's declarations clear one.
 * Without any, a name is in doubt only if the output has it in another spelling.
 */
function findDoubtful({ schema, output }: Trial, copied: Place[], { paired, isReshaped }: Findings): Place[] {
  const isRespelled = ({ parent, name }: Place): boolean =>
    parent !== undefined &&
    paired.withUnset.has(parent.path) &&
    respellings(Object(parent.value), Object(valueAt(output, parent))).has(name)
  if (!isReshaped) return copied.filter(isRespelled)

  const traceless = copied.filter(({ parent }) => !paired.withUnset.has(parent?.path ?? ''))
  return outside(copied, surelyUndeclared(schema, traceless))
}

async function findEchoed(trial: Trial, places: Place[]): Promise<Place[]> {
  if (places.length === 0) return []
  const { output } = await run(trial, places, remove)
  const { unset } = compare(rootOf(JSON.parse(trial.dataText)), output, respellings)
  return places.filter(({ path }) => !unset.has(path))
}

/** Only a copy reads a property with a name that no schema declares. */
async function withoutCopied(trial: Trial, places: Place[]): Promise<Place[]> {
  const baits = Map.groupBy(places, ({ parent }) => parent)
    .entries()
    .flatMap(([owner, [first]]) => (owner ? placesAt(owner, { undeclaredBait: first?.value }) : []))
    .toArray()
  if (baits.length === 0) return []

  const { counts } = await countReads(trial, baits)
  const copied = new Set(baits.filter(({ path }) => counts.has(path)).map(({ parent }) => parent))
  return places.filter(({ parent }) => !copied.has(parent))
}

/**
 * Puts nonsense into all fields of each object. A plain union still reads the property. It then blames it for one
 * branch, or names no field at all.
 */
async function withoutTried(trial: Trial, places: Place[]): Promise<Place[]> {
  if (places.length === 0) return []
  const around = new Set(places.flatMap(ownersOf).map(({ path }) => path))
  const owners = new Set(places.flatMap(({ parent }) => parent ?? []))
  const fields = [...owners].flatMap((owner) => placesAt(owner)).filter(({ path }) => !around.has(path))

  const dataText = JSON.stringify(edited(trial.dataText, fields, nonsense))
  const probe = await countReads({ ...trial, dataText }, places)
  if (probe.isValid) return places

  const blamed = new Set([...probe.changes.keys()].flatMap(pathsTo))
  const isBlamed = (place: Place): boolean =>
    blamed.has(place.path) || ownersOf(place).some(({ path }) => probe.changes.has(path))
  return places.filter((place) => !(probe.counts.has(place.path) && isBlamed(place)))
}
