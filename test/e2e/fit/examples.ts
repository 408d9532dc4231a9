import assert from 'node:assert/strict'
import { cp, mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { forEachConcurrently } from '../../../src/base/pool.ts'
import { checkCycles } from '../../support/cdk/cycles.ts'
import { freePort } from '../../support/free-port.ts'
import { gapsIn } from '../../support/gaps.ts'
import { readCommands } from '../../support/project/pages.ts'
import { pinVersions } from '../../support/project/pinned.ts'
import { packTarball } from '../../support/project/tarball.ts'
import { installEmulator, PYTHON, startEmulator } from '../deploy/emulator/start.ts'
import { ROOT, type } from '../deploy/shell.ts'
import { tryCampaign } from './campaign.ts'
import { tryPayments } from './payments.ts'
import { tryThreeServices } from './three-services.ts'

/**
 * `npm run test:examples [-- --only <example>]` compiles the examples with the last build, and types the commands of their
 * pages on an emulator.
 */
const { only } = parseArgs({ options: { only: { type: 'string', multiple: true } } }).values
pinVersions()
const folder = await mkdtemp(join(tmpdir(), 'outbox-examples-'))
await installEmulator()
const { env, stop } = await startEmulator(folder)
Object.assign(process.env, env, {
  // The AWS CLI is installed with the emulator.
  PATH: [dirname(PYTHON), process.env['PATH']].join(delimiter),
  CDK_REQUIRE_APPROVAL: 'never',
  PROVIDER_URL: `http://127.0.0.1:${await freePort()}`,
  FAKE_PORT: String(await freePort()),
  MAIL_FROM: 'shop@example.com',
  npm_config_prefer_offline: 'true',
  npm_config_audit: 'false',
})
try {
  await cp(join(ROOT, 'examples'), folder, { recursive: true })
  process.env['OUTBOX_PACKAGE'] = await packTarball(folder)
  await type(`${ROOT}/node_modules/.bin/cdk bootstrap "aws://$CDK_DEFAULT_ACCOUNT/$CDK_DEFAULT_REGION"`, folder)
  const files = await readdir(join(ROOT, 'examples'), { withFileTypes: true })
  const examples = files.filter((file) => file.isDirectory() && (only?.includes(file.name) ?? true))
  if (examples.length === 0) throw new Error('--only must be the name of a folder in examples.')
  // The longest ones start first.
  const longest = ['payments', 'three-services']
  examples.sort((a, b) => longest.indexOf(b.name) - longest.indexOf(a.name))
  await installOnce(examples.map(({ name }) => join(folder, name)))
  await forEachConcurrently(examples, 2, async ({ name }) => {
    for (const line of [
      ...(await readCommands('examples/README.md')),
      ...(await readCommands(`examples/${name}/README.md`)),
    ])
      assert.deepEqual(gapsIn([await type(line, join(folder, name))]), [], `${name}: ${line}`)
    checkCycles(join(folder, name, 'cdk.out'))
    await type('npm run check', join(folder, name))
    console.log(`${name}: installed, tested, deployed, compiled`)
    if (name === 'campaign') await tryCampaign(join(folder, name))
    if (name === 'payments') await tryPayments(join(folder, name))
    if (name !== 'three-services') return
    const started = performance.now()
    await tryThreeServices(join(folder, name))
    console.log(
      `${name}: an order and a new type are handled, also from \`template\`, ${Math.round((performance.now() - started) / 1000)} s`,
    )
  })
} finally {
  await stop()
  await rm(folder, { recursive: true, force: true })
}

/**
 * The examples use almost the same packages, and the CDK has thousands of files. So the others start with links to those of the
 * first. Their own `npm install` then adds what they lack, and removes what they do not name.
 */
async function installOnce([first, ...others]: readonly string[]): Promise<void> {
  await type('npm install "$OUTBOX_PACKAGE"', first)
  // npm would change this one file in place, and so in all examples.
  for (const other of others) await type(`cp -al ${first}/node_modules . && rm node_modules/.package-lock.json`, other)
}
