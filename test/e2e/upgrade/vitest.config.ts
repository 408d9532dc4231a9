import { defineConfig } from 'vitest/config'

/** The tests that need released code from the git history: `npm run test:upgrade`. */
export default defineConfig({
  test: {
    include: ['test/e2e/upgrade/**/*.test.ts'],
    globalSetup: './test/support/tooling/test-files.ts',
    isolate: false,
    env: { AWS_EC2_METADATA_DISABLED: 'true' },
    experimental: { viteModuleRunner: false, nodeLoader: false },
    testTimeout: 120_000,
    hookTimeout: 120_000,
  },
})
