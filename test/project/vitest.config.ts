import { defineConfig } from 'vitest/config'
import { NO_ACCOUNT } from '../support/tooling/no-account.ts'

/** The checks of the project itself, and not of the product: `npm run check:project`. */
export default defineConfig({
  test: {
    include: ['test/project/*.test.ts'],
    isolate: false,
    env: NO_ACCOUNT,
    experimental: { viteModuleRunner: false, nodeLoader: false },
    testTimeout: 60_000,
    hookTimeout: 60_000,
  },
})
