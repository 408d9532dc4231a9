import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { type StandardSchema, validateData } from '../../../src/event/define-event.ts'
import { storedOrRefused } from '../../support/setups/stored-event.ts'
import { runs, TRIES_ALL } from '../runs.ts'
import { LIBRARIES } from './schema-libraries.ts'
import {
  COUNT,
  cases,
  DEPOT,
  filledUnions,
  type Leaf,
  longUnions,
  Masked,
  type Mix,
  mapValues,
  type Properties,
  type Shape,
} from './schema-shapes.ts'

const LEAVES: readonly Leaf[] = ['text', 'trimmed', 'date', 'choice', 'optional', 'unknown', 'count', 'fallback']
const RESHAPINGS = ['lowerCase', 'upperCase', 'rename', 'wrap', 'addToken', 'filter', 'sort'] as const

const EVERYDAY: Mix = { leaves: [...LEAVES, 'id'], changes: ['instance'], isMessy: true }
const COPYING: Mix = { ...EVERYDAY, changes: ['copy'] }
const RESHAPING: Mix = {
  leaves: ['text', 'trimmed', 'date', 'choice', 'optional', 'count'],
  changes: RESHAPINGS,
  isMessy: false,
}
const FILLING: Mix = { ...EVERYDAY, leaves: [...LEAVES, 'cents', 'orEmpty', 'orNull', 'lenient'] }
const RENAMING: Mix = { ...FILLING, changes: ['instance', 'upperCase', 'rename', 'wrap', 'addToken'] }
/** Behind a `preprocess` that renames, only Zod shows which properties it strips. With other libraries, the write fails. */
const PREPROCESSING: Mix = { ...FILLING, changes: [...RENAMING.changes, 'lowerCase'] }
const BRANCHING: Mix = { ...RESHAPING, changes: ['upperCase', 'rename'] }
const FALLING_BACK: Mix = { ...EVERYDAY, leaves: [...LEAVES, 'channel', 'kiosk'], changes: [] }
const HOSTILE: Mix = {
  leaves: [...FILLING.leaves, 'id', 'kiosk', 'channel'],
  changes: ['instance', 'copy', ...RESHAPINGS, 'bReplacesA', 'hide'],
  isMessy: true,
}

const DEFAULTS: Readonly<Properties> = { count: COUNT, depot: DEPOT, orEmpty: [], orNull: null }

/**
 * Returns what a reader without the schema must find: each declared value as it was given, and nothing else except a
 * default in its own place. Unless `needsDefaults`, a default may be absent.
 */
function expected(shape: Shape, given: unknown, stored: unknown, needsDefaults: boolean): unknown {
  const member = (inner: Shape, name: string | number): unknown =>
    expected(inner, Object(given)[name], Object(stored)[name], needsDefaults)

  switch (shape.kind) {
    case 'object':
      return Object.fromEntries(Object.entries(shape.fields).map(([name, field]) => [name, member(field, name)]))
    case 'list':
      return (given as unknown[]).map((_, n) => member(shape.item, n))
    case 'record':
      return Object.fromEntries(Object.keys(Object(given)).map((name) => [name, member(shape.item, name)]))
    case 'union':
      return expected(Object(given).kind === 'left' ? shape.left : shape.right, given, stored, needsDefaults)
    case 'nullable':
      return expected(shape.inner, given, stored, needsDefaults)
    case 'before':
    case 'after':
      return expected(
        shape.change === 'lowerCase' ? withGivenNames(shape.inner, given) : shape.inner,
        given,
        stored,
        needsDefaults,
      )
    default:
      if (given !== undefined || (stored === undefined && !needsDefaults)) return given
      if (shape.kind === 'id') return expect.stringMatching(/^[0-9a-f-]{36}$/)
      return DEFAULTS[shape.kind]
  }
}

/** The data has names in upper case, and a default has the name that the schema declares. */
function withGivenNames(object: Shape, given: unknown): Shape {
  const nameOf = (name: string): string => (name.toUpperCase() in Object(given) ? name.toUpperCase() : name)
  const fields = Object.entries<Shape>(Object(object).fields).map(([name, field]) => [nameOf(name), field])
  return { kind: 'object', fields: Object.fromEntries(fields) }
}

/** A generated id that only a masked output has cannot be seen, so it is left out. */
function revealed(value: unknown, isMasked = false): unknown {
  if (value instanceof Masked) return revealed(value.reveal(), true)
  if (typeof value === 'string' && isMasked && value.length === 36) return 'an id'
  if (typeof value !== 'object' || value === null || value instanceof Date) return value
  return mapValues(value as Properties, (member) => revealed(member, isMasked))
}

/** Checks each write that is not refused, and returns the share of the refused ones. */
async function refusedShare(
  build: (shape: Shape) => StandardSchema,
  mix: Mix,
  count: number,
  all = cases(mix),
): Promise<number> {
  const options = runs(count)
  let refused = 0

  const property = fc.asyncProperty(all, async ([shape, data]) => {
    const schema = build(shape)
    const outputs: unknown[] = []
    const validate = async (value: unknown) => {
      const result = await schema['~standard'].validate(value)
      outputs.push(Reflect.get(result, 'value'))
      return result
    }
    const { version, vendor, jsonSchema } = Object(schema['~standard'])
    const standard = { version, vendor, jsonSchema, validate }
    // The declarations of some libraries are properties of the schema.
    const stored = await storedOrRefused(Object.create(schema, { '~standard': { value: standard } }), data)
    if (typeof stored === 'string') {
      expect(stored).not.toContain('SECRET')
      refused += 1
      return
    }

    expect(stored).toEqual(expected(shape, data, stored, mix === EVERYDAY || mix === COPYING))
    expect(revealed(await validateData({ schema }, stored))).toEqual(revealed({ ok: true, value: outputs[0] }))
  })
  await fc.assert(property, options)
  return refused / options.numRuns
}

// ArkType takes long to compile a schema.
describe.each([
  ['Zod', 300],
  ['Zod Mini', 300],
  ['Zod 3', 300],
  ['Valibot', 300],
  ['ArkType', 40],
  ['Effect', 300],
  ['Effect 3', 300],
] as const)('with %s', (library, count) => {
  const build = LIBRARIES[library]

  it('an everyday schema stores its defaults and no extra property, and refuses less than 1 %', async () => {
    for (const mix of [EVERYDAY, COPYING]) expect(await refusedShare(build, mix, count)).toBeLessThan(0.01)
  })

  it('a schema that reshapes stores clean data as given, and refuses less than 1 %', async () => {
    expect(await refusedShare(build, RESHAPING, count)).toBeLessThan(0.01)
  })

  it('a schema that fills in or renames stores no extra property, and refuses less than 5 %', async () => {
    for (const mix of [FILLING, library.startsWith('Zod') ? PREPROCESSING : RENAMING]) {
      const share = await refusedShare(build, mix, count)
      // In a sample, a single refusal can be more than that.
      if (TRIES_ALL) expect(share).toBeLessThan(0.05)
    }
  })

  it('a long list of a plain union stores clean items, and no property that only another branch declares', async () => {
    expect(await refusedShare(build, BRANCHING, count / 10, longUnions(BRANCHING, false))).toBe(0)
    await refusedShare(build, BRANCHING, count / 10, longUnions(BRANCHING, true))
  })

  it('a union stores no secret that one side fills in, whatever the other declares', async () => {
    const share = await refusedShare(build, EVERYDAY, count, filledUnions(EVERYDAY))
    // ArkType has no fallbacks, and Effect does not show them.
    if (library !== 'ArkType' && !library.startsWith('Effect')) expect(share).toBeLessThan(0.01)
  })

  it.runIf(library.startsWith('Zod') || library === 'Valibot')(
    'a declared fallback stores invalid values as given, and refuses less than 1 %, or 5 % with instances',
    async () => {
      expect(await refusedShare(build, FALLING_BACK, count)).toBeLessThan(0.01)
      // An instance can hide a value, so more writes are in doubt.
      const share = await refusedShare(build, { ...FALLING_BACK, changes: ['instance'] }, count)
      if (TRIES_ALL) expect(share).toBeLessThan(0.05)
    },
  )

  it('any schema stores nothing false, all that was declared and nothing stripped, or refuses', async () => {
    await refusedShare(build, HOSTILE, count)
  })
})
