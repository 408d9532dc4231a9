import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { SETTINGS } from '../../support/tooling/settings.ts'

/** The tests that need released code from the git history: `npm run test:upgrade`. */
export default defineConfig({
  test: {
    ...SETTINGS,
    // Vitest's default is one worker on two cores, which brings this suite close to the time limit of a CI job.
    maxWorkers: availableParallelism(),
    include: ['test/e2e/upgrade/**/*.test.ts'],
    globalSetup: './test/support/tooling/test-files.ts',
  },
})
