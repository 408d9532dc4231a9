import { cp, mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { eachAtOnce } from '../../../src/pool.ts'
import { readCommands } from '../../support/pages.ts'
import { packTarball } from '../../support/tarball.ts'
import { installEmulator, startEmulator } from '../deploy/emulator/start.ts'
import { ROOT, type } from '../deploy/shell.ts'

/** `npm run test:examples` compiles the examples with the last build, and types the commands of their pages on an emulator. */
const folder = await mkdtemp(join(tmpdir(), 'outbox-examples-'))
await installEmulator()
const { env, stop } = await startEmulator(folder)
Object.assign(process.env, env, {
  CDK_REQUIRE_APPROVAL: 'never',
  npm_config_prefer_offline: 'true',
  npm_config_audit: 'false',
})
try {
  await cp(join(ROOT, 'examples'), folder, { recursive: true })
  process.env['OUTBOX_PACKAGE'] = await packTarball(folder)
  await type(`${ROOT}/node_modules/.bin/cdk bootstrap "aws://$CDK_DEFAULT_ACCOUNT/$CDK_DEFAULT_REGION"`, folder)
  const files = await readdir(join(ROOT, 'examples'), { withFileTypes: true })
  const examples = files.filter((file) => file.isDirectory())
  await eachAtOnce(examples, 2, async ({ name }) => {
    for (const line of await readCommands(`examples/${name}/README.md`)) await type(line, join(folder, name))
    await type('npm run check', join(folder, name))
    console.log(`${name}: installed, tested, deployed, compiled`)
  })
} finally {
  await stop()
  await rm(folder, { recursive: true, force: true })
}
