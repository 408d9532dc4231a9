import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { ModelsFirst } from './test/support/tooling/models-first.ts'
import { SETTINGS } from './test/support/tooling/settings.ts'

/** The tests of `npm test`: each module, an event's way from producer to handler, and the basics of the other parts. */
const QUICK = [
  'test/unit/**/*.test.ts',
  'test/integration/{outbox,table,destination,relay,ledger,handler,consumer,contract}/**/*.test.ts',
  'test/**/*.quick.test.ts',
]

/** What `npm run coverage` measures: the code that runs in producers, relay, consumers and workers. */
const IN_PRODUCTION = [
  'src/{base,deployment,aws,event,message,table,transaction,outbox,destination,dispatch,relay,ledger,handler,consumer,worker}/**/*.ts',
  'functions/**/*.ts',
]
const BUILD_SCRIPTS = ['functions/{build,bundle,bundled-packages,sizes}.ts']

/** By mode. Neither runs all files, so neither can check that each reported case has a test. */
const REPORTERS: Record<string, string[]> = { quick: ['./test/support/tooling/quiet-reporter.ts'], rest: ['default'] }

/** Runs the files in a random order. With one worker, the same seed repeats that order. */
const { SHUFFLE_SEED } = process.env

// These tests download nothing, and a proxy could not reach their servers.
for (const name of Object.keys(process.env)) if (/^(https?|all|no)_proxy$/i.test(name)) delete process.env[name]

/**
 * Runs all tests that need no deployment. `--mode quick` runs those of `npm test`, by default with a sample of their plans
 * and fault matrices. `--mode rest` runs the other files.
 *
 * The folder decides what a unit test is. A test that starts an engine, a server, another process or CDK belongs in
 * `test/integration`. Engines listen on free ports of 127.0.0.1.
 */
export default defineConfig(({ mode }) => {
  const isShort = mode === 'quick' && !process.env['MODEL_RUNS']
  return {
    test: {
      ...SETTINGS,
      env: { ...SETTINGS.env, ...(isShort && { MODEL_RUNS: '0.02' }) },
      // Each worker loads and compiles all code again. More of them pay only in a long run, where tests wait for engines.
      maxWorkers: Math.ceil((isShort ? 1 : 1.5) * availableParallelism()),
      sequence: SHUFFLE_SEED ? { shuffle: { files: true }, seed: Number(SHUFFLE_SEED) } : { sequencer: ModelsFirst },
      silent: 'passed-only',
      setupFiles: ['./test/support/tooling/shortcuts.ts', './test/support/tooling/clean-up.ts', ...SETTINGS.setupFiles],
      reporters: REPORTERS[mode] ?? ['default', './test/support/tooling/cases-reporter.ts'],
      coverage: { include: IN_PRODUCTION, exclude: BUILD_SCRIPTS, reporter: ['text-summary', 'html'] },
      globalSetup: './test/support/tooling/test-files.ts',
      include: mode === 'quick' ? QUICK : ['test/**/*.test.ts'],
      // `test/.vitest` has the temporary files of other runs, such as a copy of the last release with all its tests.
      exclude: ['test/e2e/**', 'test/project/**', 'test/.vitest/**', ...(mode === 'rest' ? QUICK : [])],
    },
  }
})
