import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, globSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { build } from 'tsdown'
import { buildFunctions } from '../../functions/build.ts'
import { renderNotices } from './notices.ts'

/**
 * `node .ci/build/run.ts [--if-changed]` builds the package into `dist`.
 *
 * npm runs `prepare` on each install and pack, and twice for a git URL. So with `--if-changed`, this does nothing if
 * sources and `dist` are as the last build left them. It also leaves standard output to `npm pack`.
 */

const STAMP = 'dist/.built'
const WATCHED = ['{src,cdk,functions,.ci/build,dist,examples/shop/src}/**', 'package*.json', 'ts*.{json,ts}']

function fingerprint(): string {
  const hash = createHash('sha256')
  for (const file of globSync(WATCHED).sort()) if (statSync(file).isFile()) hash.update(file).update(readFileSync(file))
  return hash.digest('hex')
}

async function buildPackage(quiet: boolean): Promise<void> {
  process.stderr.write('Building dynamodb-outbox …\n')
  const { bundles } = await build({ logLevel: quiet ? 'error' : 'info' })
  const chunks = bundles.flatMap((bundle) => bundle.chunks)
  const inPackage = chunks.flatMap((chunk) => (chunk.type === 'chunk' ? chunk.moduleIds : []))
  const inFunctions = await buildFunctions({ quiet })
  writeFileSync('dist/THIRD-PARTY-NOTICES.txt', await renderNotices([...inPackage, ...inFunctions]))
  execFileSync(process.execPath, ['cdk/template/build-template.ts'], { stdio: 'inherit' })
  writeFileSync(STAMP, fingerprint())
}

const { 'if-changed': ifChanged } = parseArgs({ options: { 'if-changed': { type: 'boolean', default: false } } }).values
const isCurrent = existsSync(STAMP) && readFileSync(STAMP, 'utf8') === fingerprint()
if (!ifChanged || !isCurrent) await buildPackage(ifChanged)
