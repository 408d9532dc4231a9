import { systemClock } from '../../base/clock.ts'
import { isObject } from '../../base/members.ts'
import type { StandardSchema } from '../standard-schema.ts'
import { agrees, type Comparison, canHide, compare } from './compare.ts'
import { findDefaults, looksLikeTime, withDefaults } from './defaults.ts'
import { edited, remove } from './edits.ts'
import { type Place, pathsTo } from './places.ts'
import { isSame, isValid, passing, passingAnyValue, run, type Trial, waitForTick } from './trial.ts'

/** `keptText` is `storedText` without the defaults, which can differ in a retry. */
export type StoredData = { readonly storedText: string; readonly keptText: string }
export type Refusal = { readonly reason: 'unstable' | 'ignored' | 'too-complex'; readonly paths: readonly string[] }

export const MAX_RUNS = 1000

/**
 * Which data is stored for an event with a schema? The given values, with the schema's defaults, and without the
 * properties that it strips. A schema does not tell which those are, so it runs again on edited copies of the data.
 * `output` is its result for `dataText`. The reasons for each step are in docs/internals/schemas.md.
 */
export async function dataToStore(
  schema: StandardSchema,
  dataText: string,
  output: unknown,
): Promise<StoredData | Refusal> {
  // 1. If the output agrees with the data, store the data.
  const data: unknown = JSON.parse(dataText)
  if (agrees(data, output)) return { storedText: dataText, keptText: dataText }

  const firstRunAt = systemClock.now()
  const root: Place = { name: 'data', value: data, path: 'data', column: 'data', item: 'data' }
  const found = compare(root, output)
  const given: Trial = { schema, dataText, output, runs: { left: MAX_RUNS } }

  // 2. Add the defaults.
  const defaults = await findDefaults(given, root, found)

  // 3. Remove what the schema strips. If it reshapes the data, remove nothing: what seems stripped may be renamed.
  const isReshaped = found.isReshaped || defaults.length < found.added.length
  const stripped = isReshaped ? [] : await findStripped(given, found, defaults)
  const keptText = stripped.length === 0 ? dataText : JSON.stringify(edited(dataText, stripped, remove))
  const stored = withDefaults({ ...given, dataText: keptText }, defaults)

  // 4. Refuse the data if a handler would get another output, or if a value remains that the schema ignores.
  if (isReshaped || found.replacements.some(looksLikeTime)) waitForTick(firstRunAt)
  const again = await run(stored)
  const gone = new Set(stripped.map(({ path }) => path))
  const remaining = found.altered.filter(({ path }) => gone.size === 0 || !pathsTo(path).some((one) => gone.has(one)))
  const ignored = isSame(again) ? await passingAnyValue(stored, remaining, isSame) : []

  if (given.runs.left < 0) return { reason: 'too-complex', paths: [] }
  // A schema can require a property, and still ignore its value.
  const reason = again.isValid || gone.size === 0 ? 'unstable' : 'ignored'
  if (!isSame(again)) return { reason, paths: [...again.changes.keys()] }
  if (ignored.length > 0) return { reason: 'ignored', paths: ignored.map(({ path }) => path) }
  return { storedText: stored.dataText, keptText }
}

async function findStripped(trial: Trial, { missing, replacements }: Comparison, defaults: Place[]): Promise<Place[]> {
  const ignored = await passingAnyValue(withDefaults(trial, defaults), missing, isSame)

  // An equal output proves nothing if a value may be hidden in it, or may have become a default. Then the schema must not
  // even read the property.
  const values = new Set(defaults.map(({ value }) => likenessOf(value)))
  const isInDoubt = canHide(replacements) || ignored.some(({ value }) => values.has(likenessOf(value)))
  return isInDoubt ? passing(trial, ignored, () => ({ get: failRun }), isValid) : ignored
}

/** All objects count as alike, because a renamed one can have gained defaults. */
const likenessOf = (value: unknown): unknown => (isObject(value) && !Array.isArray(value) ? Object : value)

function failRun(): never {
  throw new Error('the schema has read the property')
}
