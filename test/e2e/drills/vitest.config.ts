import { defineConfig } from 'vitest/config'
import { NO_ACCOUNT } from '../../support/tooling/no-account.ts'

/** `npm run drills`: incidents on local engines, resolved with the built command as the runbook says. */
export default defineConfig({
  test: {
    include: ['test/e2e/drills/*.drill.ts'],
    maxWorkers: 2,
    isolate: false,
    env: NO_ACCOUNT,
    experimental: { viteModuleRunner: false, nodeLoader: false },
    reporters: ['verbose'],
    testTimeout: 900_000,
  },
})
