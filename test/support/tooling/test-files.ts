import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { TestProject } from 'vitest/node'

declare module 'vitest' {
  // biome-ignore lint/style/useConsistentTypeDefinitions: only an interface can be merged
  interface ProvidedContext {
    /** A folder for the files that tests write. It is deleted after the run. */
    testFiles: string
  }
}

/** Inside the repository, so that code in it finds the installed packages. Git ignores it. */
const parent = join(import.meta.dirname, '../../.vitest')
mkdirSync(parent, { recursive: true })
const folder = mkdtempSync(join(parent, 'files-'))

export const setup = ({ provide }: TestProject): void => provide('testFiles', folder)
export const teardown = (): void => rmSync(folder, { recursive: true, force: true })
