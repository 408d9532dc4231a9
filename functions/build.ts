import { mkdir, rename, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { type Bundle, bundleFunction } from './bundle.ts'
import { renderLockFile } from './bundled-packages.ts'
import { describeSize, kilobytes } from './sizes.ts'

/**
 * `node functions/build.ts [--out dist/functions] [--quiet]`
 *
 * Bundles each Lambda function, including the AWS SDK, into a self-contained `<out>/<name>/index.mjs`, and lists
 * its packages beside it. Prints the bundle sizes, except with `--quiet`, which is used when the package is installed
 * from a git URL.
 */

const ROOT = join(import.meta.dirname, '..')
const FUNCTIONS = ['relay', 'sweeper', 'all-destinations', 'verifier'] as const

/** Bundles the Lambda functions, and returns the paths of the source files that the bundles include. */
export async function buildFunctions(values: { readonly out?: string; readonly quiet?: boolean }): Promise<string[]> {
  const out = values.out === undefined ? join(ROOT, 'dist/functions') : resolve(values.out)
  const say = values.quiet === true ? () => {} : (line: string) => void process.stdout.write(`${line}\n`)

  const bundles = await Promise.all(FUNCTIONS.map((name) => bundleFunction(name)))
  for (const [index, name] of FUNCTIONS.entries()) {
    const { code, gzip, files } = bundles[index] as Bundle
    await emit(join(out, name), 'package-lock.json', await renderLockFile(files))
    await emit(join(out, name), 'index.mjs', code)
    say(`${name}/index.mjs: ${describeSize(name, code.length)}, gzip ${kilobytes(gzip)}`)
  }

  if (values.quiet !== true) say(await describeOwnSize(bundles[0] as Bundle))
  return bundles.flatMap(({ files }) => files)
}

async function describeOwnSize(relay: Bundle): Promise<string> {
  const clients = await bundleFunction(relay.clients)
  return `relay, gzip, above its AWS clients: ${describeSize('relayAboveClients', relay.gzip - clients.gzip)}`
}

/** Writes a file atomically by renaming a temporary one, because a concurrent `cdk synth` may be reading it. */
async function emit(folder: string, name: string, content: Uint8Array | string): Promise<void> {
  await mkdir(folder, { recursive: true })
  const unfinished = join(folder, `${process.pid}.tmp`)
  await writeFile(unfinished, content)
  await rename(unfinished, join(folder, name))
}

if (import.meta.main)
  await buildFunctions(parseArgs({ options: { out: { type: 'string' }, quiet: { type: 'boolean' } } }).values)
