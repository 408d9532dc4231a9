import { defineConfig } from 'vitest/config'

/** `npm run drills`: incidents on local engines, resolved with the built command as the runbook says. */
export default defineConfig({
  test: {
    include: ['test/e2e/drills/*.drill.ts'],
    maxWorkers: 2,
    isolate: false,
    env: { AWS_EC2_METADATA_DISABLED: 'true' },
    experimental: { viteModuleRunner: false, nodeLoader: false },
    reporters: ['verbose'],
    testTimeout: 900_000,
  },
})
