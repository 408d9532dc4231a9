import { defineConfig } from 'vitest/config'
import { SETTINGS } from '../../support/tooling/settings.ts'

/** The tests that need released code from the git history: `npm run test:upgrade`. */
export default defineConfig({
  test: {
    ...SETTINGS,
    include: ['test/e2e/upgrade/**/*.test.ts'],
    globalSetup: './test/support/tooling/test-files.ts',
  },
})
