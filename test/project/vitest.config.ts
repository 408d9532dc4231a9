import { defineConfig } from 'vitest/config'
import { SETTINGS } from '../support/tooling/settings.ts'

/** The checks of the project itself, and not of the product: `npm run check:project`. */
export default defineConfig({
  test: {
    ...SETTINGS,
    include: ['test/project/*.test.ts'],
  },
})
