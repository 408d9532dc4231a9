import { execFile } from 'node:child_process'
import { globSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { beforeAll, expect, inject, it } from 'vitest'
import type { JsonTestResults } from 'vitest/node'
import { ensureBundles } from '../../support/cdk/cdk.ts'
import { MINUTE } from '../../support/durations.ts'
import { extract, LAST_RELEASE, ROOT } from '../../support/project/released.ts'
import { ANNOUNCE, BREAKS } from './breaks.ts'

/*
 * The last release has tests that compile and run the samples of its manual, and its examples have tests of their own.
 * Here they run in a copy of that release, in which `dynamodb-outbox` means this checkout.
 */

const LONG = { timeout: 20 * MINUTE }
/** These test the release's own CLI, scripts and procedures, and import no sample. */
const WITHOUT_SAMPLES = ['commands', 'list-duplicates', 'runbook', 'troubleshooting']
/** It needs the package `stripe`, which is not installed here. */
const WITHOUT_PACKAGES = 'payments'

let folder: string
beforeAll(() => {
  folder = mkdtempSync(join(inject('testFiles'), 'manual-'))
  extract(LAST_RELEASE, folder)
  ensureBundles()
  // The link `dynamodb-outbox` in node_modules leads the examples to this checkout. The constructs read `dist`.
  for (const name of ['node_modules', 'dist']) symlinkSync(join(ROOT, name), join(folder, name), 'junction')
  // The tests of the samples take each entry's file from this configuration.
  const back = relative(folder, ROOT).replaceAll('\\', '/')
  const entries = `Object.entries(builds[0].entry).map(([name, file]) => [name, '${back}/' + file])`
  writeFileSync(
    join(folder, 'tsdown.config.ts'),
    `import builds from '${back}/tsdown.config.ts'\nexport default [{ entry: Object.fromEntries(${entries}) }]\n`,
  )
})

/** Runs Node in the copy, and returns what it printed, also if it fails. */
function node(args: readonly string[], cwd = folder): Promise<string> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^VITEST(?!_MAX_WORKERS)/.test(name)))
  return new Promise((resolve) => {
    execFile(process.execPath, args, { cwd, env, maxBuffer: 2 ** 26 }, (_, stdout, stderr) => resolve(stdout + stderr))
  })
}

/** `failures` has the details of each failure, by its name. */
function expectAnnounced(failures: ReadonlyMap<string, string>, announced: readonly string[]): void {
  const details = [...failures].flatMap(([name, text]) =>
    announced.includes(name) ? [] : `${name}\n${text.slice(0, 1500)}\n\n`,
  )
  expect([...failures.keys()].sort(), `${details.join('')}${ANNOUNCE}`).toEqual(announced.toSorted())
}

it("the samples of the last release's manual compile and pass, but for the announced breaks", LONG, async () => {
  const report = join(folder, 'report.json')
  const printed = await node([
    ...[join(ROOT, 'node_modules/vitest/vitest.mjs'), 'run', 'test/integration/pages/', '--maxWorkers=1'],
    ...WITHOUT_SAMPLES.map((name) => `--exclude=**/${name}.test.ts`),
    ...['--reporter=json', `--outputFile=${report}`],
  ])
  const { numPassedTests, testResults }: JsonTestResults = JSON.parse(readFileSync(report, 'utf8'))

  const failures = new Map<string, string>()
  for (const { name, message, assertionResults } of testResults) {
    const page = /([\w-]+)\.test\.ts$/.exec(name)?.[1]
    if (message) failures.set(`${page}`, message)
    for (const { status, fullName, failureMessages } of assertionResults)
      if (status === 'failed') failures.set(`${page}: ${fullName}`, failureMessages?.join('\n') ?? '')
  }
  expectAnnounced(failures, BREAKS.samples)
  expect(numPassedTests, printed).toBeGreaterThan(150)
})

it("the last release's examples compile and pass their tests, but for the announced breaks", LONG, async () => {
  const examples = join(folder, 'examples')
  const names = globSync('*/app.test.ts', { cwd: examples })
    .map((file) => file.split(/[\\/]/)[0] ?? '')
    .filter((name) => name !== WITHOUT_PACKAGES)
  expect(names.length).toBeGreaterThan(5)

  const failures = new Map<string, string>()
  const config = { extends: './minimal/tsconfig.json', include: names }
  writeFileSync(join(examples, 'tsconfig.json'), JSON.stringify(config))
  const errors = await node([join(ROOT, 'node_modules/typescript/bin/tsc'), '--pretty', 'false'], examples)
  // This checkout's sources need its own compiler settings. Users get only their declarations.
  const inExamples = errors.split(/\n(?=\S)/).filter((error) => error !== '' && !error.startsWith('../'))
  for (const error of inExamples) failures.set(error.split('\n')[0] ?? '', error)

  for (const name of names) {
    const printed = await node(['--test', '--test-reporter=tap'], join(examples, name))
    expect(printed, name).toMatch(/^# tests [1-9]/m)
    for (const [text, title] of printed.matchAll(/^ *not ok \d+ - (.+)\n(?: .*\n)*/gm))
      failures.set(`${name}: ${title}`, text)
  }
  expectAnnounced(failures, BREAKS.examples)
})
