import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { thrownReason } from '../../../src/base/errors.ts'
import { createTables } from '../../../src/index.ts'
import { pinVersions } from '../../support/project/pinned.ts'
import { hearAlarm } from './alarms.ts'
import { checkLimitsAndPages, checkRepeatedTransaction, checkStatements } from './assumptions.ts'
import { TIME_LIMITS } from './clients.ts'
import { DENIAL_STACK, denyBriefly } from './denial.ts'
import { findNothing, findWhatNeedsDeployment, fixDrifts } from './doctor.ts'
import { installEmulator, PYTHON, startEmulator } from './emulator/start.ts'
import { currentRegion, logInWithProfile } from './login.ts'
import { migrateProducer } from './migration.ts'
import { moveHandler } from './move.ts'
import { deployLikeSamCli, deployWithSamCli } from './nested-stack.ts'
import { dieAHundredTimes, killRedrives, redriveAll, repairPurgedQueue, replayAll } from './operate.ts'
import { followPagesForOperators } from './operators.ts'
import { deliverBySweeper, placeDocumentedOrder, placeOrders } from './orders.ts'
import { findNoOthers } from './pages.ts'
import { CHECK_TABLES, createdBy, PARTS, type Part } from './parts.ts'
import { followFirstPages, installShop } from './readme.ts'
import { rehearse } from './rehearsal.ts'
import { renderReport } from './report.ts'
import { deliverOften, deployRetries, measureExits, neverSettle, throttleBurst } from './retries.ts'
import { createNestedWithSam, deployNestedRoutes } from './routes.ts'
import { destroy, typeForSample, updateInPlace } from './sample.ts'
import { checkScans } from './scan-assumptions.ts'
import { AWS_PACE, pace, ROOT, run, throwIfStopped } from './shell.ts'
import { createSteps } from './steps.ts'
import { deployTemplate } from './template.ts'
import { deployEdits, deployRestoredTables, lintShippedEdits } from './template-edits.ts'
import { removeAll } from './things.ts'
import { deployWithOpenTofu, deployWithSam, mockPulumi } from './tools.ts'
import { moveToTopics } from './topics.ts'
import { deployTwoStacksTwice } from './two-stacks.ts'
import { upgradeStack } from './upgrade.ts'
import { upgradeTemplate } from './upgrade-template.ts'

/**
 * `npm run test:deploy`: deploys the app of docs/start/get-started.md and the sample, and uses them. With `--target aws` in the
 * AWS account of the environment, else on an emulator on this machine, which `--install` installs first. `--only` runs some
 * of the parts that `--list` names. A part ends at its first failed step, unless `--keep-going`, and the others go on. At the
 * end, and after Ctrl-C, it deletes what it has created, and writes `--report`. `--clean-up` only deletes.
 */
const { values } = parseArgs({
  options: {
    install: { type: 'boolean' },
    target: { type: 'string' },
    only: { type: 'string', multiple: true },
    list: { type: 'boolean' },
    'keep-going': { type: 'boolean', default: false },
    'clean-up': { type: 'boolean' },
    report: { type: 'string', default: join(ROOT, 'deploy-report.md') },
  },
})
const print = (text: string): void => void process.stdout.write(`${text}\n`)
// After Ctrl-C, a program such as `tee` no longer reads. The clean-up must go on.
process.stdout.on('error', () => {})
const only = values.only?.flatMap((names) => names.split(','))
if (values.list || only?.some((name) => !Object.hasOwn(PARTS, name))) {
  print('--only takes these parts:')
  for (const [name, { about }] of Object.entries(PARTS)) print(`  ${name.padEnd(13)}${about}`)
  process.exit(values.list ? 0 : 2)
}
const { target = 'emulator' } = values
const endpoint = process.env['AWS_ENDPOINT_URL'] ?? ''
const TARGETS = {
  emulator: true,
  aws: endpoint === '',
  'running-emulator': /^https?:\/\/127\.0\.0\.1:\d+$/.test(endpoint),
}
if (!Object.entries(TARGETS).some(([name, fits]) => name === target && fits)) {
  print('--target takes aws if AWS_ENDPOINT_URL is not set, or running-emulator if it is a port of 127.0.0.1.')
  process.exit(2)
}
const onAws = target === 'aws'
if (onAws) Object.assign(pace, AWS_PACE)
const ALL = Object.keys(PARTS) as readonly Part[]
const SAMPLE: readonly Part[] = ['alarms', 'doctor', 'sweeper', 'operators']
/** They need an emulator that this run has started. The protected tables of a template end only with it. */
const LOCAL: readonly Part[] = ['denial', 'deployments', 'routes', 'sam', 'tools', 'rehearsal']
const USUAL = ALL.filter((part) => part !== 'sam' && part !== 'tools' && (onAws || part !== 'retries'))
const wanted = ALL.filter((part) => (only ?? USUAL).includes(part) && (target === 'emulator' || !LOCAL.includes(part)))
if (wanted.length === 0) {
  print(`${LOCAL.join(', ')} run only without --target.`)
  process.exit(2)
}
const things = createdBy(wanted)
const names = things.map(({ name }) => `  ${name}`).join('\n')

const started = performance.now()
const folder = await mkdtemp(join(tmpdir(), 'outbox-deploy-'))
/** The app of docs/start/get-started.md. Whoever reads other pages works here too. */
const shop = join(folder, 'shop')
const usesSample = wanted.some((part) => SAMPLE.includes(part))
const leftBehind = usesSample ? ['outputs.json', 'order.json', 'answer.json'].map((file) => join(ROOT, file)) : []
process.once('exit', () => {
  for (const path of [folder, ...leftBehind]) rmSync(path, { recursive: true, force: true })
})

const stop = new AbortController()
const INTERRUPTED = 130
/** npm passes on the signal that the terminal has sent already. */
const SAME_SIGNAL_MS = 2000
let stoppedAt = 0
function interrupt(): void {
  if (!stop.signal.aborted) {
    stoppedAt = performance.now()
    print('Interrupted. Deleting what was created, which can take minutes. Press Ctrl-C again to leave it.')
    stop.abort()
  } else if (performance.now() - stoppedAt > SAME_SIGNAL_MS) {
    print(`These may be left. The same command with --clean-up deletes them:\n${names}`)
    process.exit(INTERRUPTED)
  }
}
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, interrupt)

// The commands find this Node, and the AWS CLI that is installed with the emulator.
const PATH = [dirname(process.execPath), dirname(PYTHON), process.env['PATH']].join(delimiter)
const cdk = { CI: 'true', CDK_HOME: join(folder, 'cdk-home'), CDK_DISABLE_CLI_TELEMETRY: 'true' }
Object.assign(process.env, { PATH, ...cdk, npm_config_yes: 'true' })
pinVersions()
// Hundreds of short processes load the same code.
process.env['NODE_COMPILE_CACHE'] ??= join(folder, 'compiled')
if (values.install && target === 'emulator') await installEmulator()
const emulator = target === 'emulator' ? await startEmulator(folder) : undefined
Object.assign(process.env, emulator?.env)
if (emulator !== undefined) await logInWithProfile(folder)

const { step, results } = createSteps({
  wanted,
  keepGoing: values['keep-going'],
  signal: stop.signal,
  print,
  ...(emulator && { explain: async () => `The log ends:\n${(await readFile(emulator.log, 'utf8')).slice(-4000)}` }),
})
const statements: string[] = []

/** Prints one line for each shape of statement. */
async function checkAssumptions(): Promise<string> {
  const tables = { client: new DynamoDBClient(TIME_LIMITS), ...CHECK_TABLES }
  await createTables(tables)
  const failed: string[] = []
  for await (const { name, shape = 'no statement', problem } of checkStatements(tables)) {
    const line =
      problem === undefined ? `✓ ${name}: ${shape}` : `✗ ${name}: ${shape}\n${problem.replace(/^/gm, '      ')}`
    statements.push(line)
    print(`  ${line}`)
    if (problem !== undefined) failed.push(name)
    throwIfStopped()
  }
  await checkRepeatedTransaction(tables)
  await checkLimitsAndPages(tables)
  await checkScans(tables)
  if (failed.length > 0) throw new Error(`These statements do not work as the product expects: ${failed.join('; ')}`)
  return `${statements.length} shapes, each where its condition holds and where it fails`
}

/** The emulator writes down which permissions the functions used, and which of them they lacked. */
async function checkPermissions(log: string): Promise<string> {
  const lines = (await readFile(log, 'utf8')).match(/^IAM (allowed|refused) .*assumed-role.*$/gm) ?? []
  const isIntended = (line: string): boolean => line.includes('sqs:SendMessage') && line.includes(DENIAL_STACK)
  assert.deepEqual(
    lines.filter((line) => line.startsWith('IAM refused') && !isIntended(line)),
    [],
  )
  assert(lines.length > 0)
  return `${lines.length} were used`
}

/** These have their own stacks, so they run while the sample waits for its sweeper. */
async function deployOthers(): Promise<void> {
  await step(['migration'], 'an existing consumer gets the same bodies, in order', () => migrateProducer(folder))
  await step(['topics'], 'filtered subscribers get the same messages', () => moveToTopics(folder))
  await step(['denial'], 'a brief denial causes only a brief delay', () => denyBriefly(folder))
  await step(['move'], 'a handler moves to another consumer', () => moveHandler(folder))
  await step(['stacks'], 'two teams, each with a consumer in another stack', () => deployTwoStacksTwice(folder))
  await step(['deployments'], 'docs/guides/without-cdk.md, word by word', () =>
    deployTemplate(join(shop, 'without-cdk')),
  )
  const deployed = join(shop, 'without-cdk/after')
  await step(['deployments'], 'edits are deployed, and outlast a second consumer', () => deployEdits(deployed))
  await step(['deployments'], 'an edit moves the stack to restored tables', () => deployRestoredTables(deployed))
  await step(['deployments'], 'cfn-lint passes each ready-made edit', () => lintShippedEdits(deployed))
  await step(['routes'], 'a nested outbox feeds filtered queues', () =>
    deployNestedRoutes(join(shop, 'nested'), deployLikeSamCli),
  )
}

async function runSteps(): Promise<void> {
  // First, because it needs the names that later steps use.
  if (emulator !== undefined)
    await step(['rehearsal'], 'this test reports a refused statement, and cleans up', () => rehearse(folder, emulator))
  await step(['assumptions'], 'DynamoDB does what the code assumes', checkAssumptions)
  await step(['first-pages'], 'README and docs/start/get-started.md, word by word', () => followFirstPages(shop))
  await step(['deployments', 'routes', 'sam', 'tools', 'doctor', 'operators'], 'the package is installed', () =>
    installShop(shop),
  )
  await step(['sam'], 'SAM updates a released nested stack in place', () =>
    deployNestedRoutes(join(shop, 'sam-update'), deployWithSamCli),
  )
  await step(['sam'], 'SAM creates a nested stack with a verifier and a layer', () =>
    createNestedWithSam(join(shop, 'sam-create')),
  )
  await step(['tools'], 'a released template moves to SAM', () => deployWithSam(join(shop, 'sam')), [])
  await step(['tools'], 'OpenTofu deploys its recipe', () => deployWithOpenTofu(join(shop, 'terraform')), [])
  await step(['tools'], 'the recipe for Pulumi compiles, and runs under its mocks', () =>
    mockPulumi(join(shop, 'pulumi')),
  )
  await step(
    [...SAMPLE, 'denial', 'migration', 'topics', 'move', 'stacks', 'retries'],
    'cdk bootstrap, as in README',
    async () => void (await typeForSample('npx cdk bootstrap')),
  )
  await step(SAMPLE, 'cdk deploy, as in README', async () => void (await typeForSample('npx cdk deploy')))
  await step(['operators'], 'the order of README is handled', placeDocumentedOrder)
  await step(['doctor'], 'a changed setting is deployed in place', updateInPlace)
  await step(SAMPLE, 'orders are handled once, those of a customer in order', placeOrders)
  await step(['alarms', 'doctor', 'operators'], 'an alarm reaches a subscriber', hearAlarm, ['alarms', 'doctor'])
  // Here, because `doctor` would only wait for the sample's first sweep.
  await step(['upgrade'], 'an upgrade from the last release loses no waiting event and no dead letter', () =>
    upgradeStack(folder),
  )
  if (emulator !== undefined)
    await step(['upgrade'], "an upgrade of the last release's template replaces nothing", () =>
      upgradeTemplate(join(folder, 'upgraded-template')),
    )
  await step(['doctor', 'operators'], 'doctor finds nothing', findNothing, ['doctor'])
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
  await step(['retries'], 'a consumer that fails and hangs is deployed', () => deployRetries(folder))
  await step(['retries'], 'a message that is delivered 20 times is not stopped as a loop', deliverOften, [])
  await step(['retries'], 'a handler that never settles loses no event of its batch', neverSettle, [])
  await step(['retries'], 'a throttled burst is handled once', () => throttleBurst(onAws), [])
  await step(['retries'], 'events are handled once while processes end', () => measureExits(onAws ? 2000 : 60))
  const withRoles = ALL.filter((part) => part !== 'assumptions' && part !== 'rehearsal')
  if (emulator !== undefined)
    await step(withRoles, 'no role lacks a permission', () => checkPermissions(emulator.log), [])
  await step(['doctor'], 'doctor finds what only a deployment can fix', findWhatNeedsDeployment)
  await step(SAMPLE, 'cdk destroy, as in README', destroy)
  const isWhole = USUAL.every((part) => wanted.includes(part)) && results.every(({ status }) => status === 'passed')
  if (isWhole) await step(ALL, 'no command of the documentation is left', findNoOthers)
}

/** Returns the exit code. */
async function test(): Promise<number> {
  const region = await currentRegion()
  print(`In ${region} on ${onAws ? 'AWS' : 'the emulator'}, this test creates and then deletes:\n${names}`)
  if (wanted.some((part) => part !== 'assumptions' && part !== 'rehearsal'))
    print('It also runs cdk bootstrap. The stack CDKToolkit stays, with the code that was uploaded to its bucket.')
  // The clean-up goes by name, so it would delete what belongs to someone else.
  const taken = await Promise.all(things.map(async ({ name, exists }) => ((await exists()) ? [name] : [])))
  if (taken.flat().length > 0) {
    print(`Nothing was done, because these exist already: ${taken.flat().join(', ')}.`)
    print(
      'Use another Region or account. If they are from an earlier run, the same command with --clean-up deletes them.',
    )
    return 2
  }
  const { out: commit } = await run('git', ['describe', '--always', '--dirty']).catch(() => ({ out: 'unknown' }))
  const facts = { target, region, commit: commit.trim(), node: process.version, parts: wanted.join(', ') }
  // For a run that is killed. The workflow takes this file as the sign that it may delete these names.
  let left: readonly string[] = things.map(({ name }) => `${name}: may be left, because the test did not end`)
  await writeFile(values.report, renderReport({ facts, statements, results, left }))
  try {
    await runSteps()
  } finally {
    left = await cleanUp()
  }
  await writeFile(values.report, renderReport({ facts, statements, results, left }))
  print(`The report is in ${values.report}.`)
  const failed = results.filter(({ status }) => status === 'failed')
  const skipped = results.filter(({ status }) => status === 'skipped').length
  for (const { title, seconds, text } of failed) print(`${text}\nFailed after ${seconds} s: ${title}`)
  if (failed.length > 0) print(`Skipped: ${skipped} steps.`)
  if (stop.signal.aborted) return INTERRUPTED
  if (failed.length + left.length > 0) return 1
  print(
    `${only === undefined ? 'All' : wanted.join(', ')} passed in ${Math.round((performance.now() - started) / 1000)} s.`,
  )
  return 0
}

async function cleanUp(): Promise<readonly string[]> {
  const left = await removeAll(things)
  if (left.length === 0) print('All that the test creates is deleted.')
  else
    print(
      `Could not delete these. Try the same command with --clean-up:\n${left.map((line) => `  ${line}`).join('\n')}`,
    )
  return left
}

try {
  process.exitCode = values['clean-up'] ? Math.min(1, (await cleanUp()).length) : await test()
} catch (error) {
  print(`The test could not run. Check your Region, your credentials and the AWS CLI. ${thrownReason(error)}`)
  process.exitCode = 2
} finally {
  await emulator?.stop()
}
