import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { mkdtemp, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { inspect, parseArgs } from 'node:util'
import { findNothing, findWhatNeedsDeployment, fixDrifts } from './doctor.ts'
import { installEmulator, PYTHON, startEmulator } from './emulator/start.ts'
import { dieAHundredTimes, killRedrives, redriveAll, repairPurgedQueue, replayAll } from './operate.ts'
import { followPagesForOperators } from './operators.ts'
import { deliverBySweeper, placeDocumentedOrder, placeOrders } from './orders.ts'
import { findNoOthers } from './pages.ts'
import { followDeployPage, followFirstPages } from './readme.ts'
import { destroy, typeForSample, updateInPlace } from './sample.ts'
import { ROOT } from './shell.ts'
import { deployTemplate } from './template.ts'
import { deployTwoStacksTwice } from './two-stacks.ts'
import { upgradeStack } from './upgrade.ts'

/**
 * `npm run test:deploy`: deploys the app of docs/get-started.md and the sample, and uses them. With `--target aws` in the AWS account
 * of the environment, else on an emulator on this machine, which `--install` installs first. Stops at the first step that
 * fails, and deletes what it has deployed. `--only upgrade` runs only the steps with this text in their title.
 */
const { values } = parseArgs({
  options: { install: { type: 'boolean' }, target: { type: 'string' }, only: { type: 'string' } },
})
const onAws = values.target === 'aws'
if (values.target !== undefined && (!onAws || process.env['AWS_ENDPOINT_URL']))
  throw new Error('The only target is aws, and then AWS_ENDPOINT_URL must not be set.')
const started = performance.now()
const folder = await mkdtemp(join(tmpdir(), 'outbox-deploy-'))
/** The app of docs/get-started.md. Whoever reads other pages works here too. */
const shop = join(folder, 'shop')
const leftBehind = ['outputs.json', 'order.json', 'answer.json'].map((file) => join(ROOT, file))
process.once('exit', () => {
  for (const path of [folder, ...leftBehind]) rmSync(path, { recursive: true, force: true })
})
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

// The commands find this Node, and the AWS CLI that is installed with the emulator.
const PATH = [dirname(process.execPath), dirname(PYTHON), process.env['PATH']].join(delimiter)
const cdk = { CI: 'true', CDK_HOME: join(folder, 'cdk-home'), CDK_DISABLE_CLI_TELEMETRY: 'true' }
Object.assign(process.env, { PATH, ...cdk, npm_config_yes: 'true' })
if (values.install && !onAws) await installEmulator()
const emulator = onAws ? undefined : await startEmulator(folder)
Object.assign(process.env, emulator?.env)

async function step(title: string, run: () => Promise<unknown>): Promise<void> {
  if (!title.includes(values.only ?? '')) return
  const began = performance.now()
  process.stdout.write(`${title} … `)
  const found = await run()
  const seconds = Math.round((performance.now() - began) / 1000)
  process.stdout.write(`${seconds} s${typeof found === 'string' && found !== '' ? `: ${found}` : ''}\n`)
}

/** The emulator writes down which permissions the functions used, and which of them they lacked. */
async function checkPermissions(log: string): Promise<string> {
  const lines = (await readFile(log, 'utf8')).match(/^IAM (allowed|refused) .*assumed-role.*$/gm) ?? []
  assert.deepEqual(
    lines.filter((line) => line.startsWith('IAM refused')),
    [],
  )
  assert(lines.length > 0)
  return `${lines.length} were used`
}

/** Their protected tables stay. */
async function followOtherDeployments(): Promise<void> {
  await followDeployPage(join(shop, 'deploy'))
  await deployTemplate(join(shop, 'without-cdk'))
}

try {
  await step('README and docs/get-started.md, word by word', () => followFirstPages(shop))
  await step('two teams, each with an outbox in a nested stack and a consumer in another one', () =>
    deployTwoStacksTwice(folder),
  )
  await step('an upgrade from a141603 loses no waiting event and no dead letter', () => upgradeStack(folder))
  await step('cdk bootstrap and deploy, as in docs/deploy.md', async () => {
    await typeForSample('npx cdk bootstrap')
    await typeForSample('npx cdk deploy')
  })
  await step('the order of docs/deploy.md is handled', placeDocumentedOrder)
  await step('a changed setting is deployed in place', updateInPlace)
  await step('orders are handled once, those of a customer in order', placeOrders)
  await step('doctor finds nothing', () => findNothing(!onAws))
  await step('doctor finds changed settings, and fixes them', () => fixDrifts(shop))
  await step('events that fail for good are dead-lettered', dieAHundredTimes)
  await step('redrives are killed', killRedrives)
  // From here on, there are several outboxes.
  process.env['DYNAMODB_OUTBOX_SYSTEM'] = 'OutboxSample'
  await step('without the stream, the sweeper delivers; meanwhile, docs/deploy.md and docs/without-cdk.md', () =>
    Promise.all([deliverBySweeper(), onAws || followOtherDeployments()]),
  )
  await step('the next redrive loses nothing, and nothing is handled twice', redriveAll)
  await step('a replay that is killed and run again sends each event once more', replayAll)
  await step('a purged queue is repaired, and what was handled does not run again', () => repairPurgedQueue(shop))
  await step('the pages for operators, word by word', () => followPagesForOperators(shop))
  if (emulator !== undefined) await step('no function lacks a permission', () => checkPermissions(emulator.log))
  await step('doctor finds what only a deployment can fix', findWhatNeedsDeployment)
  await step('cdk destroy, as in docs/deploy.md', destroy)
  if (!onAws) await step('no command of the documentation is left', findNoOthers)
  process.stdout.write(`All passed in ${Math.round((performance.now() - started) / 1000)} s.\n`)
} catch (error) {
  process.exitCode = 1
  process.stdout.write(`failed: ${inspect(error)}\n`)
  if (emulator !== undefined)
    process.stdout.write(`The log ends:\n${(await readFile(emulator.log, 'utf8')).slice(-4000)}\n`)
  else await typeForSample('npx cdk destroy').catch((failure) => process.stdout.write(`${failure}\n`))
} finally {
  await emulator?.stop()
}
