import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { NO_ACCOUNT } from './test/support/tooling/no-account.ts'
import { unitTests } from './test/support/tooling/unit-tests.ts'

const unit = (await unitTests()).filter((file) => !file.startsWith('test/e2e/'))

/**
 * Runs all tests that need no deployment. `--mode quick` tries fewer random plans.
 *
 * A test that starts an engine, another process or CDK is an integration test. Its imports show that. Engines listen on
 * free ports of 127.0.0.1.
 */
export default defineConfig(({ mode }) => ({
  test: {
    // Integration tests mostly wait for engines.
    maxWorkers: 2 * availableParallelism(),
    // Test files in one worker share their modules, because the AWS SDK and CDK take seconds to load.
    isolate: false,
    // Node runs the TypeScript files directly.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    env: NO_ACCOUNT,
    testTimeout: 20_000,
    hookTimeout: 20_000,
    reporters: ['default', './test/support/tooling/cases-reporter.ts'],
    projects: [
      {
        extends: true,
        test: { name: 'unit', include: unit, env: mode === 'quick' ? { MODEL_RUNS: '0.02' } : {} },
      },
      {
        extends: true,
        test: {
          name: 'integration',
          globalSetup: './test/support/tooling/test-files.ts',
          include: ['test/**/*.test.ts'],
          exclude: ['test/e2e/deploy/**', 'test/e2e/upgrade/**', ...unit],
        },
      },
    ],
  },
}))
