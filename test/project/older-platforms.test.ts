import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { runInNewContext } from 'node:vm'
import { build } from 'esbuild'
import { expect, it } from 'vitest'

const ROOT = join(import.meta.dirname, '../..')
const BUNDLE = { absWorkingDir: ROOT, bundle: true, write: false, packages: 'external', logLevel: 'silent' } as const

// The package has no `sideEffects`, so a bundler keeps only the files that a program uses.
it.each([
  ['src/index.ts', 'createOutbox'],
  ['src/index.ts', 'defineEvent'],
  ['src/consumer/index.ts', 'createConsumer'],
  ['src/consumer/index.ts', 'processOnce'],
  ['src/worker/index.ts', 'runWorker'],
  ['src/relay/index.ts', 'createRelay'],
  ['src/ops/index.ts', 'redrive'],
])(
  'on an older Node.js, a bundle of %s with %s names the version and the runtime when it loads',
  async (file, name) => {
    const stdin = { contents: `export { ${name} } from './${file}'`, resolveDir: ROOT }
    const { outputFiles } = await build({ ...BUNDLE, stdin, platform: 'node' })
    const { createRequire } = process.getBuiltinModule('node:module')
    const scope = { module: {}, require: createRequire(import.meta.url), process: { version: 'v25.9.0', env: {} } }

    expect(() =>
      runInNewContext(outputFiles[0]?.text ?? '', { ...scope, AbortController, TextEncoder, TextDecoder }),
    ).toThrow(/needs Node.js 26 or newer, but this is v25.9.0.*nodejs26\.x/)
  },
)

// The page also takes types from files that run only in Node.js. So its tsconfig.json must allow all features.
it("the files that the console's page runs use no feature newer than ES2024, which some browsers lack", async () => {
  const { metafile } = await build({ ...BUNDLE, entryPoints: ['src/console/page/main.tsx'], metafile: true })
  const tsc = ['node_modules/typescript/bin/tsc', '-p', 'src/console/page', '--lib', 'es2024,dom', '--pretty', 'false']
  const errors = spawnSync(process.execPath, tsc, { cwd: ROOT, encoding: 'utf8' }).stdout.split('\n')

  expect(errors.join(), 'The check no longer finds new features in any file').toContain('getOrInsert')
  expect(errors.filter((line) => Object.hasOwn(metafile.inputs, line.split('(')[0] ?? ''))).toEqual([])
})
