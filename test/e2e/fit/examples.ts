import { cp, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { eachAtOnce } from '../../../src/pool.ts'
import { readBlocks } from '../../support/pages.ts'
import { packTarball } from '../../support/tarball.ts'
import { installEmulator, startEmulator } from '../deploy/emulator/start.ts'
import { ROOT, type } from '../deploy/shell.ts'

/** `npm run test:examples` compiles the examples with the last build, and types the commands of their pages on an emulator. */
const folder = await mkdtemp(join(tmpdir(), 'outbox-examples-'))
await installEmulator()
const { env, stop } = await startEmulator(folder)
Object.assign(process.env, env, { CDK_REQUIRE_APPROVAL: 'never' })
try {
  await cp(join(ROOT, 'examples'), folder, { recursive: true })
  const overrides = {
    'dynamodb-outbox': await packTarball(folder),
    dynoxide: `file:${join(ROOT, 'test/support/dynoxide')}`,
  }
  await writeFile(join(folder, 'package.json'), JSON.stringify({ private: true, workspaces: ['*'], overrides }))
  await type('npm install --install-links --prefer-offline --no-audit --no-fund', folder)
  await type('npx cdk bootstrap', join(folder, 'minimal'))
  const files = await readdir(join(ROOT, 'examples'), { withFileTypes: true })
  const examples = files.filter((file) => file.isDirectory())
  await eachAtOnce(examples, 2, async ({ name }) => {
    await type('npm run check', join(folder, name))
    const blocks = await readBlocks(`examples/${name}/README.md`)
    const lines = blocks.flatMap((block) => (block.kind === 'commands' ? block.lines : []))
    for (const line of lines) if (line !== 'npm install') await type(line, join(folder, name))
    console.log(`${name}: compiled, tested, deployed`)
  })
} finally {
  await stop()
  await rm(folder, { recursive: true, force: true })
}
