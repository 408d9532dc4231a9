import { defineConfig } from 'vitest/config'
import { SETTINGS } from '../../support/tooling/settings.ts'

/** `npm run drills`: incidents on local engines, resolved with the built command as the runbook says. */
export default defineConfig({
  test: {
    ...SETTINGS,
    include: ['test/e2e/drills/*.drill.ts'],
    maxWorkers: 2,
    reporters: ['verbose'],
    testTimeout: 900_000,
  },
})
