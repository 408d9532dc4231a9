import { defineConfig } from 'vitest/config'
import { SETTINGS } from '../support/tooling/settings.ts'

/**
 * Vitest configuration for `npm run check:project`, which checks the repository's structure and docs rather than the
 * library's behavior.
 */
export default defineConfig({
  test: {
    ...SETTINGS,
    include: ['test/project/*.test.ts'],
  },
})
