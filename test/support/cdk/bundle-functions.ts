import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'

/** Bundles the current relay and sweeper into a folder. Returns the output of the build. */
export async function bundleFunctions(out: string): Promise<string> {
  const script = join(import.meta.dirname, '../../../functions/build.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [script, '--out', out])
  return stdout
}
