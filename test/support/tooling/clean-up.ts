/** The files of a worker share one process. This undoes what a file has changed there, so that their order does not matter. */
import { afterAll, vi } from 'vitest'
import { WATCHES } from '../../../src/transaction/local-tables.ts'

const environment = { ...process.env }

// This hook is registered before the file's own, so it runs after them.
afterAll(() => {
  vi.restoreAllMocks()
  vi.useRealTimers()
  vi.unstubAllGlobals()
  vi.unstubAllEnvs()
  // While a table is watched, the whole process refuses what only the test kit and `dev` should refuse.
  Reflect.get(globalThis, WATCHES)?.tables.clear()

  for (const name of Object.keys(process.env)) if (!(name in environment)) delete process.env[name]
  for (const [name, value] of Object.entries(environment)) if (process.env[name] !== value) process.env[name] = value
})
