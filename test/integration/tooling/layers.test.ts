import { expect, it } from 'vitest'
import { readImports } from '../../support/tooling/imports.ts'

/** A folder imports only what stands above it. `src` means the files that lie in it directly. */
const LAYERS = [
  'src',
  'src/aws',
  'src/event',
  'src/table',
  'cdk',
  'src/outbox',
  'src/index.ts',
  'src/relay',
  'src/ledger',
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

/** Only the relay sends, so its code is not in the bundle of a consumer. */
const WITHOUT_RELAY = ['src/ledger', 'src/consumer']

/** Adapters for all layers, kept together. */
const DEPRECATED = 'src/deprecated'

const all = await readImports()
const imports = all
  .map(({ from, to }) => ({ from: layerOf(from), to: layerOf(to), line: `${from} imports ${to}` }))
  .filter(({ from, to }) => from !== to && from !== DEPRECATED && LAYERS.includes(to))

it('a folder imports only folders above it', () => {
  expect(new Set(imports.map(({ from }) => from)).size).toBeGreaterThan(LAYERS.length / 2)
  const upward = imports.filter(({ from, to }) => LAYERS.indexOf(from) < LAYERS.indexOf(to))
  expect(upward.map(({ line }) => line)).toEqual([])
})

it('a consumer imports nothing of the relay', () => {
  const wrong = imports.filter(({ from, to }) => to === 'src/relay' && WITHOUT_RELAY.includes(from))
  expect(wrong.map(({ line }) => line)).toEqual([])
})

it('a worker needs no client of SQS, because it has no queue', () => {
  const loaded = new Set(['src/worker/index.ts'])
  for (const file of loaded) for (const { from, to, onlyTypes } of all) if (from === file && !onlyTypes) loaded.add(to)
  expect(loaded).toContain('@aws-sdk/client-dynamodb')
  expect(loaded).not.toContain('@aws-sdk/client-sqs')
})

/** `src/relay/sweep.ts` is in `src/relay`, `src/base/clock.ts` in `src`, `cdk/tables.ts` in `cdk`. */
function layerOf(path: string): string {
  if (path === 'src/index.ts') return path
  const [top = '', folder = '', file] = path.split('/')
  return top === 'src' && file !== undefined ? `${top}/${folder}` : top
}
