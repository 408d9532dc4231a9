import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { ensureTemplates } from '../../support/cdk/cdk.ts'
import { runCommand } from '../../support/command-line.ts'
import { readBlocks } from '../../support/project/pages.ts'
import { openWorkspace, tsconfig } from '../../support/workspace.ts'

const SECTION = 'docs/operate/troubleshooting.md#replace-server-only'
const CONFIG = 'tsconfig.lambda.json'
const THROWN = 'cannot be imported from a Client Component'

beforeAll(() => ensureTemplates())

/** A project like one of Next.js. Its `server-only` has the exports of the real package. */
async function openProject() {
  const blocks = (await readBlocks(SECTION)).filter((block) => block.kind === 'file')
  return openWorkspace({
    'tsconfig.json': tsconfig({ paths: { '@/*': ['./src/*'] } }),
    'node_modules/server-only/package.json': {
      exports: { '.': { 'react-server': './empty.js', default: './index.js' } },
    },
    'node_modules/server-only/index.js': `throw new Error('This module ${THROWN} module.')`,
    'src/db.ts': "import 'server-only'\nexport const name = 'shipping'",
    'src/ship.ts': `import { name } from '@/db'
      console.log(name)
      export const shipping = { name, handlers: [{ name: 'ship', types: ['order.placed'] }] }`,
    'empty.ts': '',
    ...Object.fromEntries(blocks.map(({ name, text }) => [name, text])),
  })
}

it('the second tsconfig lets `template` load a file that imports server-only', async () => {
  const { folder } = await openProject()
  const template = () => runCommand(['template', join(folder, 'src/ship.ts'), '--out', join(folder, 'infra')])
  expect((await template()).err.replaceAll(/\s+/g, ' ')).toContain(THROWN)
  vi.stubEnv('TSX_TSCONFIG_PATH', join(folder, CONFIG))
  onTestFinished(() => void vi.unstubAllEnvs())
  const { code, err } = await template()
  expect(code, err).toBe(0)
})

it('the second tsconfig lets a bundle of that file start', async () => {
  const { folder, node } = await openProject()
  const runBundle = async (config: string) => {
    const files = { absWorkingDir: folder, entryPoints: ['src/ship.ts'], outfile: 'bundle.cjs' }
    await build({ ...files, bundle: true, platform: 'node', tsconfig: config })
    return (await node(['bundle.cjs'])).stdout
  }
  await expect(runBundle('tsconfig.json')).rejects.toThrow(THROWN)
  expect(await runBundle(CONFIG)).toBe('shipping\n')
})
