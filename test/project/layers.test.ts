import { readdir } from 'node:fs/promises'
import { posix } from 'node:path'
import { expect, it } from 'vitest'
import { type Import, readImports } from '../support/tooling/imports.ts'

/**
 * The import layers. A folder may import only from the folders listed before it. docs/architecture.md uses the same
 * order.
 */
const LAYERS = [
  'src/base',
  'src/deployment',
  'src/template',
  'src/aws',
  'src/event',
  'src/message',
  'src/table',
  'cdk',
  'src/transaction',
  'src/outbox',
  'src/destination',
  'src/dispatch',
  'src/relay',
  'src/ledger',
  'src/handler',
  'src/consumer',
  'src/worker',
  'src/ops',
  'functions',
  'src/testing',
  'src/console',
  'src/cli',
  '.ci',
  'test',
]

/**
 * The subfolders of `src/ops`. Each may import from the subfolders listed before it, and from the files directly in
 * `src/ops`.
 */
const OPS =
  'store wiring resend stored-messages holds find pause show dead-letters replay forget verify status doctor map local'.split(
    ' ',
  )

/** For each folder, the folders that it must not import even though the layer order would allow it. */
const APART: Readonly<Record<string, readonly string[]>> = {
  'src/ledger': ['src/outbox', 'src/destination', 'src/dispatch', 'src/relay'],
  'src/handler': ['src/destination', 'src/dispatch', 'src/relay'],
  'src/consumer': ['src/destination', 'src/dispatch', 'src/relay'],
  'src/worker': ['src/destination', 'src/relay', 'src/consumer'],
  'src/ops': ['src/relay', 'src/consumer'],
  'src/console': ['src/ledger'],
}

/**
 * Whether a file is an entry point of the package, the CLI or the web console. Entry points may import from any layer.
 */
const isEntry = (file: string): boolean =>
  /^src\/(?:(?:\w+\/)?index|cli\/(?:bin|run-cli)|console\/page\/main)\.tsx?$/.test(file)

const all = await readImports()
const inner = all.filter((one) => /\.tsx?$/.test(one.to) && !isEntry(one.from))
const linesOf = (imports: readonly Import[]) => imports.map(({ from, to }) => `${from} imports ${to}`)

it('every folder in src is assigned to an architecture layer', async () => {
  const names = (await readdir(new URL('../../src', import.meta.url))).map((name) => `src/${name}`)
  const expected = ['src/index.ts', ...LAYERS.filter((layer) => layer.startsWith('src/'))]
  expect(names.sort(), 'Add the folder to LAYERS in this file').toEqual(expected.sort())
})

it('no folder imports from a higher architecture layer', () => {
  expect(new Set(inner.map(({ from }) => layerOf(from)))).toEqual(new Set(LAYERS))
  const place = (file: string): number => LAYERS.indexOf(layerOf(file))
  expect(
    linesOf(inner.filter(({ from, to }) => place(from) < place(to))),
    'Move the shared code to a lower layer, or pass it as an argument',
  ).toEqual([])
})

it('within src/ops, no subfolder imports from a higher layer', () => {
  const place = (file: string): number => OPS.indexOf(file.split('/')[2] ?? '')
  const within = inner.filter(({ from, to }) => layerOf(from) === 'src/ops' && layerOf(to) === 'src/ops')
  expect(
    linesOf(within.filter(({ from, to }) => place(from) < place(to))),
    'Move the shared code to an earlier subfolder in OPS',
  ).toEqual([])
})

it('producer, relay, consumer, worker and operations share code only through lower folders, and the console reads the ledger through ops', () => {
  expect(
    linesOf(inner.filter(({ from, to }) => APART[layerOf(from)]?.includes(layerOf(to)))),
    'Move the shared code to a folder that both may import',
  ).toEqual([])
})

it('src has no circular imports between folders', () => {
  expect(
    findCircle(inner.filter(({ from }) => from.startsWith('src/'))),
    'Move the shared code to a folder that imports none of these',
  ).toEqual([])
})

it('the circular import check detects a cycle across three folders', () => {
  const chain = (...files: string[]) => files.slice(1).map((to, n) => ({ from: files[n] ?? '', to, onlyTypes: true }))
  expect(findCircle(chain('a/x.ts', 'a/b/x.ts', 'c/x.ts', 'c/y.ts'))).toEqual([])
  expect(findCircle(chain('a/x.ts', 'a/b/x.ts', 'c/x.ts', 'a/y.ts'))).toHaveLength(3)
})

it('the worker entry point does not load the SQS client', () => {
  const loaded = new Set(['src/worker/index.ts'])
  for (const file of loaded) for (const { from, to, onlyTypes } of all) if (from === file && !onlyTypes) loaded.add(to)
  expect(loaded).toContain('@aws-sdk/client-dynamodb')
  expect(loaded, 'Use `import type`, or move the code to src/consumer').not.toContain('@aws-sdk/client-sqs')
})

/** Returns a file's layer: `src/relay` for `src/relay/sweep/sweeper.ts`, and `cdk` for `cdk/outbox/tables.ts`. */
function layerOf(file: string): string {
  return file.split('/', file.startsWith('src/') ? 2 : 1).join('/')
}

/** Finds the first import cycle between folders, and returns the imports that form it. */
function findCircle(imports: readonly Import[]): readonly string[] {
  const between = imports.filter(({ from, to }) => posix.dirname(from) !== posix.dirname(to))
  const leaving = Map.groupBy(between, ({ from }) => posix.dirname(from))
  const done = new Set<string>()
  const walk = (folder: string, path: readonly Import[]): readonly Import[] => {
    const start = path.findIndex(({ from }) => posix.dirname(from) === folder)
    if (start !== -1) return path.slice(start)
    for (const step of done.has(folder) ? [] : (leaving.get(folder) ?? [])) {
      const circle = walk(posix.dirname(step.to), [...path, step])
      if (circle.length > 0) return circle
    }
    done.add(folder)
    return []
  }
  return linesOf([...leaving.keys()].map((folder) => walk(folder, [])).find(({ length }) => length > 0) ?? [])
}
