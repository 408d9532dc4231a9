import { globSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import { expect, it } from 'vitest'
import { PACKAGE_VERSION } from '../../src/base/version.ts'
import { IS_PUBLISHED } from '../support/project/tarball.ts'

const ROOT = join(import.meta.dirname, '../..')
const readJson = async (path: string) => JSON.parse(await readFile(join(ROOT, path), 'utf8'))

it('src/base/version.ts, package.json and the lock file have the same version', async () => {
  const [{ version }, lock] = await Promise.all([readJson('package.json'), readJson('package-lock.json')])
  expect([PACKAGE_VERSION, lock.version, lock.packages[''].version], 'Set the version with `npm version`').toEqual([
    version,
    version,
    version,
  ])
})

it('each example installs this version', async () => {
  const files = globSync('examples/*/package.json', { cwd: ROOT })
  expect(files).not.toEqual([])
  for (const file of files)
    expect((await readJson(file)).dependencies['dynamodb-outbox'], `Run \`npm run version\` to update ${file}`).toBe(
      IS_PUBLISHED ? `^${PACKAGE_VERSION}` : `file:../../dynamodb-outbox-${PACKAGE_VERSION}.tgz`,
    )
})

it('the consumer bundle inlines the package version instead of reading package.json', async () => {
  const { outputFiles } = await build({
    stdin: { contents: "export { createConsumer } from './src/consumer/index.ts'", resolveDir: ROOT },
    bundle: true,
    minify: true,
    packages: 'external',
    platform: 'node',
    write: false,
  })
  const code = outputFiles[0]?.text ?? ''
  expect(code.includes(`"${PACKAGE_VERSION}"`), 'Use PACKAGE_VERSION').toEqual(true)
  expect(code.includes('package.json'), 'Use PACKAGE_VERSION').toEqual(false)
})
