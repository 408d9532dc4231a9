import { glob, readFile } from 'node:fs/promises'
import { join, posix, sep } from 'node:path'

const ROOT = join(import.meta.dirname, '../../..')
const IMPORT = /(?:^(?:import|export)( type)?\s[^'"`]*?\bfrom |^import |\bimport\()'([^'\n]+)'/gm

export type Import = {
  /** The file that imports: `src/relay/relay.ts`. */
  readonly from: string
  /** A file of the project, or a package: `src/base/clock.ts`, `node:http`. */
  readonly to: string
  readonly onlyTypes: boolean
}

/** Every import of the project's own code. */
export async function readImports(): Promise<readonly Import[]> {
  const imports: Import[] = []
  for await (const file of glob('{src,functions,cdk,.ci/docs,test}/**/*.{ts,tsx}', { cwd: ROOT })) {
    const text = await readFile(join(ROOT, file), 'utf8')
    const from = file.replaceAll(sep, '/')
    for (const [, type, path = ''] of text.matchAll(IMPORT)) {
      const to = path.startsWith('.') ? posix.join(from, '..', path) : path
      imports.push({ from, to, onlyTypes: type !== undefined })
    }
  }
  return imports
}
