import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestUserConfig } from 'vitest/config'
import { HANG_MS } from '../hang.ts'
import './environment.ts'

/** What all suites set for Vitest. */
export const SETTINGS = {
  // Test files in one worker share their modules, because the AWS SDK and CDK take seconds to load.
  isolate: false,
  // Node runs the TypeScript files directly.
  experimental: { viteModuleRunner: false, nodeLoader: false },
  // Workers and the processes that tests start load the same code, so they share what Node has compiled.
  env: {
    OUTBOX_WAIT_MS: String(HANG_MS * 0.9),
    NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? join(tmpdir(), 'node-compile-cache'),
  },
  // Most objects of a test die young. With more room for them, the garbage collector runs less often.
  execArgv: ['--min-semi-space-size=32'],
  testTimeout: HANG_MS,
  hookTimeout: HANG_MS,
  // A poll must give up before its test does, or the failure does not show the difference.
  expect: { poll: { timeout: HANG_MS / 2 } },
  setupFiles: ['swallowed-assertions.ts', 'unmet-faults.ts'].map((file) => join(import.meta.dirname, file)),
  // A failure shows the code of the test, and not that of the wrapper around its matcher.
  onStackTrace: (_, { file }) => (file.endsWith('/swallowed-assertions.ts') ? false : undefined),
} satisfies TestUserConfig
