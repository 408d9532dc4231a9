import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import build from '../../tsdown.config.ts'
import { readImports } from '../support/tooling/imports.ts'

const [{ entry }] = build as unknown as readonly [{ readonly entry: Readonly<Record<string, string>> }]
const imports = Map.groupBy(await readImports(), ({ from }) => from)

/** The files and packages that a file loads, directly or through other files of the project. */
function loadedBy(file: string, withTypes = false): readonly string[] {
  const loaded = new Set([file])
  for (const one of loaded)
    for (const { to, onlyTypes } of imports.get(one) ?? []) if (withTypes || !onlyTypes) loaded.add(to)
  return [...loaded]
}

function packagesOf(file: string, withTypes = false): readonly string[] {
  // The package's own name comes from the examples in comments.
  const external = loadedBy(file, withTypes).filter((name) => !/^node:|^dynamodb-outbox|\.tsx?$/.test(name))
  return [...new Set(external.map((name) => name.split('/', name.startsWith('@') ? 2 : 1).join('/')))].sort()
}

const DYNAMODB = '@aws-sdk/client-dynamodb'
const EVENT_BRIDGE = '@aws-sdk/client-eventbridge'
const SQS = '@aws-sdk/client-sqs'
/** These are not peers, so the build copies them into the package. */
const POWERTOOLS = ['@aws-lambda-powertools/logger', '@aws-lambda-powertools/metrics']

// All peers are optional. So a new import in a released entry breaks each project that has not installed that package.
it('each entry loads only the packages that it was released with', () => {
  expect(
    Object.fromEntries(Object.entries(entry).map(([name, file]) => [name, packagesOf(file)])),
    'Move the code that needs the new package to an entry of its own',
  ).toEqual({
    index: [DYNAMODB],
    relay: [DYNAMODB, SQS],
    'event-bridge': [EVENT_BRIDGE],
    'event-bridge-v2': ['@aws-sdk/client-eventbridgev2'],
    sns: ['@aws-sdk/client-sns'],
    consumer: [DYNAMODB, SQS],
    worker: [DYNAMODB],
    ops: [DYNAMODB, SQS],
    testing: [DYNAMODB, SQS],
    functions: [...POWERTOOLS, DYNAMODB, EVENT_BRIDGE, SQS, '@middy/core'],
    middy: POWERTOOLS,
    cdk: ['aws-cdk-lib', 'constructs'],
    template: [],
  })
})

// The build keeps such an import in the declarations, even if no public type needs it.
it('the test kit imports no type from the clients of SNS and EventBridge', () => {
  expect(
    packagesOf('src/testing/index.ts', true).filter((name) => /client-(sns|eventbridge)/.test(name)),
    'Declare the fields that the kit needs instead',
  ).toEqual([])
})

it('the test kit does not load the operations', () => {
  expect(
    loadedBy('src/testing/index.ts').filter((name) => name.startsWith('src/ops/')),
    'Import only types from src/ops',
  ).toEqual([])
})

it('each client of the SDK is a peer from the version that the manual names', () => {
  const peers: Record<string, string> = JSON.parse(readFileSync('package.json', 'utf8')).peerDependencies
  const rows = readFileSync('docs/start/install.md', 'utf8').matchAll(/^\| `(@aws-sdk\/[\w-]+)` \| ([\d.]+) \|/gm)

  expect(Object.fromEntries(Object.entries(peers).filter(([name]) => name.startsWith('@aws-sdk/')))).toEqual(
    Object.fromEntries(rows.map(([, name, floor]) => [name, `^${floor}.0`])),
  )
})
