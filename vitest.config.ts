import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { TRIES_ALL } from './test/model/runs.ts'
import { ModelsFirst } from './test/support/tooling/models-first.ts'
import { SETTINGS } from './test/support/tooling/settings.ts'

/** The tests of `npm test`: each module, an event's way from producer to handler, and the basics of the other parts. */
const QUICK = [
  'test/unit/**/*.test.ts',
  'test/integration/{outbox,table,relay,ledger,handler,consumer,contract}/**/*.test.ts',
  'test/**/*.quick.test.ts',
]

// These tests download nothing, and a proxy could not reach their servers.
for (const name of Object.keys(process.env)) if (/^(https?|all|no)_proxy$/i.test(name)) delete process.env[name]

/**
 * Runs all tests that need no deployment, or with `--mode quick` those of `npm test`.
 *
 * The folder decides what a unit test is. A test that starts an engine, a server, another process or CDK belongs in
 * `test/integration`. Engines listen on free ports of 127.0.0.1.
 */
export default defineConfig(({ mode }) => ({
  test: {
    ...SETTINGS,
    // Each worker loads and compiles all code again. More of them pay only in a long run, where tests wait for engines.
    maxWorkers: Math.ceil((TRIES_ALL ? 1.5 : 1) * availableParallelism()),
    sequence: { sequencer: ModelsFirst },
    silent: 'passed-only',
    setupFiles: './test/support/tooling/shortcuts.ts',
    reporters:
      mode === 'quick'
        ? ['./test/support/tooling/quiet-reporter.ts']
        : ['default', './test/support/tooling/cases-reporter.ts'],
    globalSetup: './test/support/tooling/test-files.ts',
    include: mode === 'quick' ? QUICK : ['test/**/*.test.ts'],
    exclude: ['test/e2e/**', 'test/project/**'],
  },
}))
