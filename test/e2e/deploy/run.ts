import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { mkdtemp, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { inspect, parseArgs } from 'node:util'
import { hearAlarm } from './alarms.ts'
import { checkAssumptions } from './assumptions.ts'
import { findNothing, findWhatNeedsDeployment, fixDrifts } from './doctor.ts'
import { installEmulator, PYTHON, startEmulator } from './emulator/start.ts'
import { dieAHundredTimes, killRedrives, redriveAll, repairPurgedQueue, replayAll } from './operate.ts'
import { followPagesForOperators } from './operators.ts'
import { deliverBySweeper, placeDocumentedOrder, placeOrders } from './orders.ts'
import { findNoOthers } from './pages.ts'
import { followDeployPage, followFirstPages, installShop } from './readme.ts'
import { destroy, typeForSample, updateInPlace } from './sample.ts'
import { ROOT } from './shell.ts'
import { deployTemplate } from './template.ts'
import { deployTwoStacksTwice } from './two-stacks.ts'
import { upgradeStack } from './upgrade.ts'

/** The parts that can run alone. */
const PARTS = {
  assumptions: 'what the code assumes about DynamoDB',
  'first-pages': 'README and docs/get-started.md',
  upgrade: 'an upgrade of a released stack',
  stacks: 'consumers in other stacks, and the role of an operator',
  deployments: 'docs/deploy.md and docs/without-cdk.md',
  alarms: 'an alarm of the sample reaches its topic',
  doctor: 'doctor on the sample, after `alarms`',
  sweeper: 'the sample without its stream',
  operators: 'redrive, replay and the pages for operators, on the sample',
}
type Part = keyof typeof PARTS

/**
 * `npm run test:deploy`: deploys the app of docs/get-started.md and the sample, and uses them. With `--target aws` in the
 * AWS account of the environment, else on an emulator on this machine, which `--install` installs first. Stops at the
 * first step that fails, unless `--keep-going`, and deletes what it has deployed. `--only` runs some of the parts that
 * `--list` names.
 */
const { values } = parseArgs({
  options: {
    install: { type: 'boolean' },
    target: { type: 'string' },
    only: { type: 'string', multiple: true },
    list: { type: 'boolean' },
    'keep-going': { type: 'boolean' },
  },
})
const only = values.only?.flatMap((names) => names.split(','))
if (values.list || only?.some((name) => !Object.hasOwn(PARTS, name))) {
  process.stdout.write('--only takes these parts:\n')
  for (const [name, about] of Object.entries(PARTS)) process.stdout.write(`  ${name.padEnd(13)}${about}\n`)
  process.exit(values.list ? 0 : 2)
}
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
// Hundreds of short processes load the same code.
process.env['NODE_COMPILE_CACHE'] ??= join(folder, 'compiled')
if (values.install && !onAws) await installEmulator()
const emulator = onAws ? undefined : await startEmulator(folder)
Object.assign(process.env, emulator?.env)

const ALL = Object.keys(PARTS) as readonly Part[]
const SAMPLE: readonly Part[] = ['alarms', 'doctor', 'sweeper', 'operators']
const failed: string[] = []

/** Runs a step if one of these parts is wanted. */
async function step(parts: readonly Part[], title: string, run: () => Promise<unknown>): Promise<void> {
  if (only !== undefined && !parts.some((part) => only.includes(part))) return
  if (failed.length > 0 && !values['keep-going']) return
  const began = performance.now()
  process.stdout.write(`… ${title}\n`)
  try {
    const found = await run()
    const seconds = Math.round((performance.now() - began) / 1000)
    process.stdout.write(`✓ ${title}, ${seconds} s${typeof found === 'string' && found !== '' ? `: ${found}` : ''}\n`)
  } catch (error) {
    failed.push(title)
    process.stdout.write(`✗ ${title}: ${inspect(error)}\n`)
    if (emulator !== undefined)
      process.stdout.write(`The log ends:\n${(await readFile(emulator.log, 'utf8')).slice(-4000)}\n`)
  }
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

/** These have their own stacks, so they run while the sample waits for its sweeper. */
async function deployOthers(): Promise<void> {
  await step(['stacks'], 'two teams, each with a consumer in another stack', () => deployTwoStacksTwice(folder))
  // Their protected tables would stay.
  if (onAws) return
  await step(['deployments'], 'docs/deploy.md, word by word', () => followDeployPage(join(shop, 'deploy')))
  await step(['deployments'], 'docs/without-cdk.md, word by word', () => deployTemplate(join(shop, 'without-cdk')))
}

try {
  await step(['assumptions'], 'DynamoDB does what the code assumes', checkAssumptions)
  await step(['first-pages'], 'README and docs/get-started.md, word by word', () => followFirstPages(shop))
  await step(['deployments', 'doctor', 'operators'], 'the package is installed', () => installShop(shop))
  await step(
    [...SAMPLE, 'stacks'],
    'cdk bootstrap, as in docs/deploy.md',
    async () => void (await typeForSample('npx cdk bootstrap')),
  )
  await step(SAMPLE, 'cdk deploy, as in docs/deploy.md', async () => void (await typeForSample('npx cdk deploy')))
  await step(['operators'], 'the order of docs/deploy.md is handled', placeDocumentedOrder)
  await step(['doctor'], 'a changed setting is deployed in place', updateInPlace)
  await step(SAMPLE, 'orders are handled once, those of a customer in order', placeOrders)
  await step(['alarms', 'doctor', 'operators'], 'an alarm reaches a subscriber', hearAlarm)
  // Here, because `doctor` would only wait for the sample's first sweep.
  await step(['upgrade'], 'an upgrade from a141603 loses no waiting event and no dead letter', () =>
    upgradeStack(folder),
  )
  await step(['doctor', 'operators'], 'doctor finds nothing', () => findNothing(!onAws))
  await step(['doctor'], 'doctor finds changed settings, and fixes them', () => fixDrifts(shop))
  await step(['operators'], 'events that fail for good are dead-lettered', dieAHundredTimes)
  await step(['operators'], 'redrives are killed', killRedrives)
  // From here on, there are several outboxes.
  process.env['DYNAMODB_OUTBOX_SYSTEM'] = 'OutboxSample'
  await Promise.all([step(['sweeper'], 'without the stream, the sweeper delivers', deliverBySweeper), deployOthers()])
  await step(['operators'], 'the next redrive loses nothing, and nothing is handled twice', redriveAll)
  await step(['operators'], 'a replay that is killed and run again sends each event once more', replayAll)
  await step(['operators'], 'a purged queue is repaired, and what was handled does not run again', () =>
    repairPurgedQueue(shop),
  )
  await step(['operators'], 'the pages for operators, word by word', () => followPagesForOperators(shop))
  const withRoles = ALL.filter((part) => part !== 'assumptions')
  if (emulator !== undefined) await step(withRoles, 'no role lacks a permission', () => checkPermissions(emulator.log))
  await step(['doctor'], 'doctor finds what only a deployment can fix', findWhatNeedsDeployment)
  await step(SAMPLE, 'cdk destroy, as in docs/deploy.md', destroy)
  if (!onAws) await step([], 'no command of the documentation is left', findNoOthers)
  const seconds = Math.round((performance.now() - started) / 1000)
  if (failed.length === 0) process.stdout.write(`${only?.join(', ') ?? 'All'} passed in ${seconds} s.\n`)
  else {
    process.exitCode = 1
    process.stdout.write(`Failed: ${failed.join('; ')}.\n`)
    if (onAws) await typeForSample('npx cdk destroy')
  }
} finally {
  await emulator?.stop()
}
