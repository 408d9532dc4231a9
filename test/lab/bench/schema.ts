import { z } from 'zod'
import { LAST_RELEASE, load, type Untyped } from '../../support/project/released.ts'
import { camelCase, generatedSchema, type Spelling } from '../../support/setups/generated-schema.ts'
import type { Figure, Part } from './figure.ts'
import { compare, interleave, type RoundsOptions, type Side } from './rounds.ts'

type Line = z.input<typeof line>
type Kind = {
  readonly key: string
  readonly does: string
  readonly schema?: z.ZodType
  readonly change?: (line: Line) => object
}

const line = z.object({ sku: z.string(), n: z.number(), note: z.string() })
const orderOf = (lines: z.ZodType) => z.object({ id: z.string(), email: z.string(), lines })
const order = orderOf(z.array(line))
const trimmed = line.extend({ note: z.string().trim() })
const padded = (one: Line): object => ({ ...one, note: ` ${one.note}` })
const renamed = ({ sku, ...rest }: Line): object => ({ id: sku, ...rest })
class Item {
  constructor(one: Line) {
    Object.assign(this, one)
  }
}

const NO_SCHEMA: Kind = { key: 'None', does: 'is absent' }
const UNCHANGED: Kind = { key: 'Unchanged', does: 'changes nothing', schema: order }
const KINDS: readonly Kind[] = [
  UNCHANGED,
  { key: 'Strips', does: 'strips a property', schema: order, change: (one) => ({ ...one, cost: 1 }) },
  {
    key: 'Defaults',
    does: 'adds a default',
    schema: orderOf(z.array(line.extend({ unit: z.string().default('kg') }))),
  },
  { key: 'Trims', does: 'changes a value', schema: orderOf(z.array(trimmed)), change: padded },
  {
    key: 'Union',
    does: 'changes a value in a plain union',
    schema: z.union([orderOf(z.array(trimmed)), z.string()]),
    change: padded,
  },
  { key: 'Renames', does: 'renames in a transform', schema: orderOf(z.array(line.transform(renamed))) },
  {
    key: 'Preprocess',
    does: 'renames in a preprocess',
    schema: orderOf(z.array(z.preprocess(renamed, line.omit({ sku: true }).extend({ id: z.string() })))),
  },
  { key: 'Filters', does: 'filters the lines', schema: orderOf(z.array(line).transform((all) => all.slice(1))) },
  { key: 'Sorts', does: 'sorts the lines', schema: orderOf(z.array(line).transform((all) => all.toReversed())) },
  { key: 'Instances', does: 'returns instances', schema: orderOf(z.array(line.transform((one) => new Item(one)))) },
]

const SMALL = { key: 'Small', lines: 4, writes: 200 }
const MEDIUM = { key: 'Medium', lines: 160, writes: 20 }
const LARGE = { key: 'Large', lines: 1600, writes: 2 }
type Size = typeof SMALL

const ROUGH: RoundsOptions = { rounds: 11, warmUp: 2 }
/** For a narrow bound. Node is still optimizing both versions during their first few thousand writes. */
const PRECISE: RoundsOptions = { rounds: 41, warmUp: 20 }

/**
 * Measures the CPU of `transact` for each kind of schema: against no schema, and for ten times the lines. No request is
 * sent, so the schema's share is larger than with the SDK.
 */
export const measureSchema: Part = async (say) => {
  const [main, released] = [await load('main', 'src/index.ts'), await load(LAST_RELEASE, 'src/index.ts')]
  const figures: Figure[] = []
  const labelOf = (kind: Kind, size: Size, peer: string): string =>
    `transact of ${size.lines} lines whose schema ${kind.does}, against ${peer}`

  for (const size of [SMALL, LARGE]) {
    const ratio = await ratioOf(sideOf(main, UNCHANGED, size), sideOf(released, UNCHANGED, size), size.writes, PRECISE)
    const label = labelOf(UNCHANGED, size, LAST_RELEASE)
    figures.push({ key: `schemaReleased${size.key}`, label, ...ratio, bound: { atMost: 1.1 } })
  }

  for (const kind of KINDS) {
    say(`a schema that ${kind.does}`)
    for (const size of [SMALL, LARGE]) {
      const ratio = await ratioOf(sideOf(main, kind, size), sideOf(main, NO_SCHEMA, size), size.writes)
      figures.push({ key: `schema${kind.key}${size.key}`, label: labelOf(kind, size, 'no schema'), ...ratio })
    }

    // Both sides write the same number of lines in all.
    const { value, spread = 0 } = await ratioOf(sideOf(main, kind, LARGE), sideOf(main, kind, MEDIUM), 1)
    figures.push({
      key: `schema${kind.key}Growth`,
      label: labelOf(kind, LARGE, `${MEDIUM.lines} lines`),
      value: value * (LARGE.lines / MEDIUM.lines),
      spread,
      bound: { atMost: 12 },
    })
  }

  say('a schema as SDK generators make them')
  figures.push(...(await generatedFigures(main, released, 'Generated', camelCase, { atMost: 10 })))
  figures.push(...(await generatedFigures(main, released, 'NewNames', (name) => `new_${name}`)))
  return figures
}

/** Measures a write with a schema that renames 80 fields: its runs, and its CPU against one run and the last release. */
async function generatedFigures(
  main: Untyped,
  released: Untyped,
  key: string,
  spell: Spelling,
  bound?: Figure['bound'],
): Promise<Figure[]> {
  const { schema, data } = generatedSchema(spell)
  const label = `transact with a generated schema that turns user_id into ${spell('user_id')}`
  const writes = 10
  const text = JSON.stringify(data)
  const validations: Side = {
    prepare: () => async () => {
      for (let n = 0; n < writes; n++) await schema['~standard'].validate(JSON.parse(text))
    },
  }

  let runs = 0
  const validate = (value: unknown) => {
    runs += 1
    return schema['~standard'].validate(value)
  }
  await (await writerOf(main, { '~standard': { ...schema['~standard'], validate } }, data, 1).prepare())()

  const ours = writerOf(main, schema, data, writes)
  const againstOne = await ratioOf(ours, validations, writes, PRECISE)
  const againstReleased = await ratioOf(ours, writerOf(released, schema, data, writes), writes)
  return [
    { key: `schema${key}Runs`, label: `${label}, runs of the schema`, value: runs, ...(bound && { bound }) },
    { key: `schema${key}`, label: `${label}, against one validation`, ...againstOne },
    { key: `schema${key}Released`, label: `${label}, against ${LAST_RELEASE}`, ...againstReleased },
  ]
}

async function ratioOf(
  one: Side,
  other: Side,
  writes: number,
  rounds: RoundsOptions = ROUGH,
): Promise<Pick<Figure, 'value' | 'spread' | 'sides'>> {
  const [ours, peer] = await interleave([one, other], rounds)
  return compare({ unit: 'µs', of: ({ cpu }) => (cpu * 1e6) / writes }, ours, peer)
}

function sideOf(api: Untyped, { schema, change = (one) => one }: Kind, size: Size): Side {
  const lines = Array.from({ length: size.lines }, (_, n) =>
    change({ sku: `sku-${n * 7919}`, n, note: `a note about line ${n}` }),
  )
  return writerOf(api, schema, { id: 'o-1', email: 'ada@example.com', lines }, size.writes)
}

function writerOf(api: Untyped, schema: object | undefined, data: unknown, writes: number): Side {
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const outbox = api.createOutbox({ tableName: 'outbox', region: 'us-east-1', logger })
  const { create } = api.defineEvent({ type: 'order.placed', ...(schema && { schema }) })
  return {
    prepare: () => async () => {
      for (let n = 0; n < writes; n++)
        await outbox.transact({ events: [create({ source: 'shop', key: `k${n}`, data })], send: async () => {} })
    },
  }
}
