import { execFile } from 'node:child_process'
import { globSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, posix, relative } from 'node:path'
import { beforeAll, expect, inject, it } from 'vitest'
import type { JsonTestResults } from 'vitest/node'
import { ensureBundles } from '../../support/cdk/cdk.ts'
import { MINUTE } from '../../support/durations.ts'
import { extract, LAST_RELEASE, ROOT } from '../../support/project/released.ts'
import { ANNOUNCE, BREAKS } from './breaks.ts'

/*
 * The last release has tests that compile and run the samples of its manual, and its examples have tests of their own.
 * Here they run in a copy of that release, in which `dynamodb-outbox` means this checkout. So does the harness of those
 * tests, or the release's own consumer and test kit would run the samples.
 */

/** The limit of one process. It ends before its test does, so that it is not left running, and its output is shown. */
const PROCESS_MS = 15 * MINUTE
const LONG = { timeout: PROCESS_MS + MINUTE }
/** The imports of the tests that lead to this checkout: the public names, and all helpers but the reader of the manual. */
const HARNESS = [
  /^(src|cdk)\/(\w+\/)?index\.ts$/,
  /^src\/(ledger\/dynamo-ledger|testing\/.+)\.ts$/,
  /^test\/(support\/(?!project\/)|integration\/cdk\/)/,
]
/** These test the release's own CLI, scripts and procedures, and import no sample. */
const WITHOUT_SAMPLES = ['commands', 'list-duplicates', 'runbook', 'troubleshooting']
/** It needs the package `stripe`, which is not installed here. */
const WITHOUT_PACKAGES = 'payments'
const TESTS = 'test/integration/pages/'
const BUILD_TEMPLATES = 'cdk/template/build-template.ts'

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
  // The samples are compiled together with this checkout's sources, which need its settings.
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ extends: `${back}/tsconfig.json` }))
  // The release's own script would put its templates into this checkout's `dist`.
  writeFileSync(join(folder, BUILD_TEMPLATES), `import '../../${back}/${BUILD_TEMPLATES}'\n`)

  for (const file of globSync(join(folder, TESTS, '*.ts'))) {
    const code = readFileSync(file, 'utf8').replace(/(?<=from ')\.\.\/[^']+/g, (specifier) => {
      const path = posix.join(TESTS, specifier)
      return HARNESS.some((pattern) => pattern.test(path)) ? `../../../${back}/${path}` : specifier
    })
    writeFileSync(file, code)
  }
})

/** Runs Node in the copy, and returns what it printed, also if it fails. Rejects if it does not end in time. */
function node(args: readonly string[], cwd = folder): Promise<string> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^VITEST(?!_MAX_WORKERS)/.test(name)))
  return new Promise((resolve, reject) => {
    execFile(process.execPath, args, { cwd, env, maxBuffer: 2 ** 26, timeout: PROCESS_MS }, (error, stdout, stderr) => {
      if (error?.killed) reject(new Error(`This process did not end. Its last output:\n${stdout.slice(-3000)}`))
      else resolve(stdout + stderr)
    })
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
    ...[join(ROOT, 'node_modules/vitest/vitest.mjs'), 'run', TESTS, '--maxWorkers=1'],
    ...WITHOUT_SAMPLES.map((name) => `--exclude=**/${name}.test.ts`),
    ...['--reporter=verbose', '--reporter=json', `--outputFile=${report}`],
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
  // The release has 315 such tests. Far fewer mean that the run has lost its files.
  expect(numPassedTests, printed).toBeGreaterThan(290)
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
