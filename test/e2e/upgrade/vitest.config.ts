import { defineConfig } from 'vitest/config'
import { NO_ACCOUNT } from '../../support/tooling/no-account.ts'

/** The tests that need released code from the git history: `npm run test:upgrade`. */
export default defineConfig({
  test: {
    include: ['test/e2e/upgrade/**/*.test.ts'],
    globalSetup: './test/support/tooling/test-files.ts',
    isolate: false,
    env: NO_ACCOUNT,
    experimental: { viteModuleRunner: false, nodeLoader: false },
    testTimeout: 120_000,
    hookTimeout: 120_000,
  },
})
