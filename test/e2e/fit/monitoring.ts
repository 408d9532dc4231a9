import assert from 'node:assert/strict'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readBlocks } from '../../support/project/pages.ts'
import type { Shell } from './cdk-init.ts'

/* Runs the guide's recipes with the real packages of Sentry and OpenTelemetry, which report to memory. */

const SAMPLES = ['report-errors.ts', 'tracing.ts', 'ship-order.ts']
const PROGRAMS = ['one-batch.ts', 'start-tracing.ts', 'sentry.ts', 'spans.ts', 'instrumented.ts']

export async function createMonitoredProject(folder: string): Promise<void> {
  const compilerOptions = {
    module: 'nodenext',
    types: ['node'],
    strict: true,
    skipLibCheck: true,
    rewriteRelativeImportExtensions: true,
    outDir: 'out',
  }
  await writeFile(join(folder, 'package.json'), JSON.stringify({ type: 'module' }))
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions }))

  for (const name of PROGRAMS) await cp(join(import.meta.dirname, 'app', name), join(folder, name))
  for (const block of await readBlocks('docs/guides/logs-and-traces.md'))
    if (block.kind === 'file' && SAMPLES.includes(block.name)) await writeFile(join(folder, block.name), block.text)
}

export async function useMonitoredProject(_folder: string, shell: Shell): Promise<void> {
  await shell('node out/sentry.js')
  await shell('node out/sentry.js --defaults')
  await shell('node out/spans.js')

  // These are the flags of `NodejsFunction`.
  const bundle = 'esbuild ship-order.ts --bundle --platform=node "--external:@aws-sdk/*"'
  await shell(`${bundle} --format=esm --outfile=esm/index.mjs && node out/instrumented.js esm/index.mjs`)
  await shell(`${bundle} --outfile=cjs/index.cjs`)
  await assert.rejects(shell('node out/instrumented.js cjs/index.cjs'), /Cannot redefine property: handler/)
}
