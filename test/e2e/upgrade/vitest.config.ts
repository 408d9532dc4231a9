import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { SETTINGS } from '../../support/tooling/settings.ts'

/** The tests of releases and their data: `npm run test:upgrade`. With `DUMP=<release>`, they write that release's dump. */
const { DUMP } = process.env

export default defineConfig({
  test: {
    ...SETTINGS,
    // Vitest's default is one worker on two cores, which brings this suite close to the time limit of a CI job.
    // A dump is one file, so only one worker may write it.
    maxWorkers: DUMP ? 1 : availableParallelism(),
    include: [DUMP ? 'test/e2e/upgrade/stored-*.test.ts' : 'test/e2e/upgrade/**/*.test.ts'],
    globalSetup: './test/support/tooling/test-files.ts',
  },
})
