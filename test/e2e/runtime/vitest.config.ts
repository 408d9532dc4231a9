import { defineConfig } from 'vitest/config'
import { SETTINGS } from '../../support/tooling/settings.ts'

/** `npm run test:runtime`: the built package under AWS's runtime interface client. Most of the time is spent waiting for timeouts. */
export default defineConfig({
  test: {
    ...SETTINGS,
    include: ['test/e2e/runtime/*.test.ts'],
    maxWorkers: 1,
    maxConcurrency: 8,
    reporters: ['verbose'],
  },
})
