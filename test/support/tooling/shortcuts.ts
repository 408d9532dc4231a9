/** Saves CPU in each worker of a run that takes samples, such as `npm test`. A full run has no shortcuts. */
import { registerHooks } from 'node:module'
import { TRIES_ALL } from '../../model/runs.ts'

// Vitest runs this file again for each test file.
const DONE = Symbol.for('shortcuts')

if (!TRIES_ALL && !(DONE in globalThis)) {
  Object.assign(globalThis, { [DONE]: true })
  // Vitest reports each import to its main process, which needs that only to watch files.
  if (process.env['VITEST_MODE'] === 'RUN')
    registerHooks({
      resolve: (specifier, context, next) =>
        /^\.\.?\/.*\.ts$/.test(specifier) && context.parentURL?.endsWith('.ts')
          ? { url: new URL(specifier, context.parentURL).href, shortCircuit: true }
          : next(specifier, context),
    })
}
