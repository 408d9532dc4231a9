import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'

const ROOT = join(import.meta.dirname, '../../..')

/** Whether users install the package by name. The owner sets `repository` before the first release. */
export const IS_PUBLISHED: boolean = 'repository' in JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))

/** Packs the last build into `folder`, as it would be published. Returns the path of the tarball. */
export async function packTarball(folder: string): Promise<string> {
  const args = ['pack', '--ignore-scripts', '--json', '--pack-destination', folder]
  const { stdout } = await promisify(execFile)('npm', args, { cwd: ROOT })
  const [packed] = JSON.parse(stdout) as { readonly filename: string }[]
  if (packed === undefined) throw new Error('npm pack named no tarball')
  return join(folder, packed.filename)
}
