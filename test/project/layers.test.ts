import { readdir } from 'node:fs/promises'
import { posix } from 'node:path'
import { expect, it } from 'vitest'
import { type Import, readImports } from '../support/tooling/imports.ts'

/** A folder imports only what stands above it. docs/architecture.md has the same order. */
const LAYERS = [
  'src/base',
  'src/deployment',
  'src/aws',
  'src/event',
  'src/table',
  'src/old-formats',
  'cdk',
  'src/outbox',
  'src/engine',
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

/** The same within `src/ops`, after the files that lie in it directly. */
const OPS = 'store wiring letters find pause show dead-letters replay forget verify status doctor map'.split(' ')

/** Adapters for the names of all layers. Entry files add them. */
const DEPRECATED = 'src/deprecated'

/** What stands above a folder, and is still none of its business. */
const APART: Readonly<Record<string, readonly string[]>> = {
  'src/ledger': ['src/engine', 'src/relay'],
  'src/handler': ['src/engine', 'src/relay'],
  'src/consumer': ['src/engine', 'src/relay'],
  'src/worker': ['src/relay', 'src/consumer'],
}

/** The files from which the package, its command and the console's page are built. They put the folders together. */
const isEntry = (file: string): boolean =>
  /^src\/(?:(?:\w+\/)?index|cli\/(?:bin|run-cli)|console\/page\/main)\.tsx?$/.test(file)

const all = await readImports()
const inner = all.filter((one) => /\.tsx?$/.test(one.to) && !isEntry(one.from))
const linesOf = (imports: readonly Import[]) => imports.map(({ from, to }) => `${from} imports ${to}`)

it('src has only its entry, and folders that have a place in the order', async () => {
  const names = (await readdir(new URL('../../src', import.meta.url))).map((name) => `src/${name}`)
  const expected = ['src/index.ts', DEPRECATED, ...LAYERS.filter((layer) => layer.startsWith('src/'))]
  expect(names.sort()).toEqual(expected.sort())
})

it('a folder imports only folders above it', () => {
  const layered = inner.filter(({ from }) => layerOf(from) !== DEPRECATED)
  expect(new Set(layered.map(({ from }) => layerOf(from)))).toEqual(new Set(LAYERS))
  const place = (file: string): number => LAYERS.indexOf(layerOf(file))
  expect(linesOf(layered.filter(({ from, to }) => place(from) < place(to)))).toEqual([])
})

it('a folder of operations imports only those before it', () => {
  const place = (file: string): number => OPS.indexOf(file.split('/')[2] ?? '')
  const within = inner.filter(({ from, to }) => layerOf(from) === 'src/ops' && layerOf(to) === 'src/ops')
  expect(linesOf(within.filter(({ from, to }) => place(from) < place(to)))).toEqual([])
})

it('a consumer imports nothing of the relay, and a worker nothing of either', () => {
  expect(linesOf(inner.filter(({ from, to }) => APART[layerOf(from)]?.includes(layerOf(to))))).toEqual([])
})

it('in src, only entry files import the adapters for deprecated names', () => {
  const outside = inner.filter(({ from }) => from.startsWith('src/') && layerOf(from) !== DEPRECATED)
  expect(linesOf(outside.filter(({ to }) => layerOf(to) === DEPRECATED))).toEqual([])
})

it('no folders of src import each other in a circle, and neither do a folder and its subfolder', () => {
  expect(findCircle(inner.filter(({ from }) => from.startsWith('src/')))).toEqual([])
})

it('a circle is found, however many folders it has', () => {
  const chain = (...files: string[]) => files.slice(1).map((to, n) => ({ from: files[n] ?? '', to, onlyTypes: true }))
  expect(findCircle(chain('a/x.ts', 'a/b/x.ts', 'c/x.ts', 'c/y.ts'))).toEqual([])
  expect(findCircle(chain('a/x.ts', 'a/b/x.ts', 'c/x.ts', 'a/y.ts'))).toHaveLength(3)
})

it('a worker needs no client of SQS, because it has no queue', () => {
  const loaded = new Set(['src/worker/index.ts'])
  for (const file of loaded) for (const { from, to, onlyTypes } of all) if (from === file && !onlyTypes) loaded.add(to)
  expect(loaded).toContain('@aws-sdk/client-dynamodb')
  expect(loaded).not.toContain('@aws-sdk/client-sqs')
})

/** `src/relay/sweep/sweeper.ts` is in `src/relay`, and `cdk/outbox/tables.ts` in `cdk`. */
function layerOf(file: string): string {
  return file.split('/', file.startsWith('src/') ? 2 : 1).join('/')
}

/** One import for each step of the first circle of folders. */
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
