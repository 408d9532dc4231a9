import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { TRIES_ALL } from './test/model/runs.ts'
import { ModelsFirst } from './test/support/tooling/models-first.ts'
import { SETTINGS } from './test/support/tooling/settings.ts'

/**
 * Runs all tests that need no deployment.
 *
 * The folder decides what a unit test is. A test that starts an engine, a server, another process or CDK belongs in
 * `test/integration`. Engines listen on free ports of 127.0.0.1.
 */
export default defineConfig({
  test: {
    ...SETTINGS,
    // Each worker loads and compiles all code again. More of them pay only in a long run, where tests wait for engines.
    maxWorkers: Math.ceil((TRIES_ALL ? 1.5 : 1) * availableParallelism()),
    sequence: { sequencer: ModelsFirst },
    silent: 'passed-only',
    setupFiles: './test/support/tooling/shortcuts.ts',
    reporters: ['default', './test/support/tooling/cases-reporter.ts'],
    globalSetup: './test/support/tooling/test-files.ts',
    include: ['test/**/*.test.ts'],
    exclude: ['test/e2e/**', 'test/project/**'],
  },
})
