import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { drawnEdges } from '../support/project/state-diagram.ts'

const ROOT = join(import.meta.dirname, '../..')

const FIELDS = 'status|due|closed|waits|position|again|finished'
/** Matches imports of the modules that expose ledger rows. Only files with such an import are checked. */
const HAS_ROWS =
  /ledger\/[\w-]+\/(ledger-row|ledger-entries|state|list-open|dynamo-[rt]|letter-parts|transitions)|\/(open-lists|read-event)\.ts/
/**
 * Matches the variable names that the source uses for ledger rows. Outbox rows also have a `due` field, but can be told
 * apart by their `state` field.
 */
const ROW = String.raw`\b(?:row|own|entry|parked|ledgerRow)`

/**
 * Patterns that detect direct reads of a ledger row's state fields. An import rule in biome.json confines ledger keys
 * and writes to src/ledger, but cannot see which fields a file reads.
 */
const STORAGE: readonly (readonly [RegExp, string])[] = [
  [new RegExp(String.raw`${ROW}\??\.(${FIELDS})\b`), 'reads a stored field: ask state.ts'],
  [
    new RegExp(
      String.raw`\{(?! state\b)[^{}]*\b(${FIELDS})\b[^{}]*\}(: (LedgerRow|HandlerState)\b| = (\w+\??\.)?${ROW}\b(?![.?]))`,
    ),
    'reads a stored field: ask state.ts',
  ],
  [/\.(closed|waits|finished) (===|!==|\?\?)/, 'reads a stored field: ask state.ts'],
]

function faultsIn(text: string): readonly string[] {
  return STORAGE.flatMap(([pattern, fault]) => pattern.exec(text)?.[0].concat(` ${fault}`) ?? [])
}

it.for([
  "row?.status === 'done'",
  'one.row.closed',
  'const { id, due } = row ?? {}',
  'function f({ name, waits }: LedgerRow) {}',
  'last.closed !== undefined',
])("the source code check detects a direct read of a ledger row's state: `%s`", (line) => {
  expect(faultsIn(line)).not.toEqual([])
})

it("only src/ledger reads a ledger row's state fields directly", async () => {
  const faults: string[] = []
  let checked = 0
  for await (const file of glob('src/**/*.{ts,tsx}', { cwd: ROOT })) {
    const text = await readFile(join(ROOT, file), 'utf8')
    if (/^src.ledger\W/.test(file) || !HAS_ROWS.test(text)) continue
    checked += 1
    faults.push(...faultsIn(text).map((fault) => `${file}: ${fault}`))
  }
  expect(checked).toBeGreaterThan(30)
  expect(faults).toEqual([])
})

it('docs/internals/ledger.md documents every ledger state', async () => {
  const source = await readFile(join(ROOT, 'src/ledger/format/state.ts'), 'utf8')
  const page = await readFile(join(ROOT, 'docs/internals/ledger.md'), 'utf8')
  const named = [...source.matchAll(/^ {2}\| '(\w+)'$/gm)].map(([, state]) => state)
  expect(
    new Set([...drawnEdges()].flatMap((edge) => edge.split(' -> '))),
    "Add the state to the page's diagram",
  ).toEqual(new Set(named))
  for (const command of ['redrive', 'replay']) {
    const table = page.slice(page.indexOf(`| state | \`${command}\``)).split('\n\n', 1)[0] ?? ''
    const firstColumn = table.replace(/^\|(.*?)\|.*$/gm, '$1')
    expect(
      named.filter((state) => !firstColumn.includes(`\`${state}\``)),
      "Add the state to the page's tables of redrive and replay",
    ).toEqual([])
  }
})
