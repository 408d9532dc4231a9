import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, expect, inject, it, onTestFinished, vi } from 'vitest'
import { createFakeDynamo } from '../../src/testing/dynamodb/fake-dynamo.ts'
import { isAlive } from '../e2e/deploy/process-tree.ts'
import { installShop } from '../e2e/deploy/readme.ts'
import { renderReport } from '../e2e/deploy/report.ts'
import { AWS_PACE, eventually, run, type, typeUntil, untilStopped } from '../e2e/deploy/shell.ts'
import { createSteps } from '../e2e/deploy/steps.ts'
import { removeAll, type Thing, untilTableRests } from '../e2e/deploy/things.ts'

const pass = async () => {}
const fail = () => Promise.reject(new Error('no'))

function setUp(keepGoing = false) {
  const stop = new AbortController()
  const { step, results } = createSteps({ wanted: ['a', 'b'], keepGoing, signal: stop.signal, print: () => {} })
  return { step, stop, statuses: () => results.map(({ title, status }) => `${title} ${status}`) }
}

describe("the deployment test's step runner", () => {
  it.each([
    ['skips the remaining steps of a failed suite by default', false, 'skipped'],
    ['runs the remaining steps of a failed suite with `--keep-going`', true, 'passed'],
  ])('%s', async (_, keepGoing, later) => {
    const { step, statuses } = setUp(keepGoing)
    await step(['a', 'b'], 'first', fail, ['a'])
    await step(['a', 'c'], 'later', pass)
    await step(['a', 'b'], 'shared', pass)
    await step(['c'], 'unwanted', fail)
    expect(statuses()).toEqual(['first failed', `later ${later}`, 'shared passed'])
  })

  it('stops polling and kills all child processes when it is interrupted', async () => {
    const { step, stop, statuses } = setUp()
    // The background `sleep` keeps stdout open, so the step can only finish if that grandchild process is killed too.
    const running = [
      step(['a'], 'program', () => type('sleep 100 & wait')),
      step(['b'], 'wait', () => eventually('nothing', async () => false)),
    ]
    await type('true')
    stop.abort()
    await Promise.all(running)
    await step(['a'], 'later', pass)
    expect(statuses().toSorted()).toEqual(['later skipped', 'program interrupted', 'wait interrupted'])
  })
})

it("the deployment test's cleanup continues after a failed deletion, and lists the resources left behind", async () => {
  const removed: string[] = []
  const thing = (name: string, more: Partial<Thing> = {}): Thing => ({
    name,
    exists: async () => true,
    remove: async () => void removed.push(name),
    ...more,
  })
  const all = [thing('table'), thing('stuck', { isStack: true, remove: fail }), thing('stack', { isStack: true })]
  expect(await removeAll(all)).toEqual(['stuck: Error: no'])
  expect(removed).toEqual(['stack', 'table'])
})

it("the deployment test's helper `untilTableRests` waits for a GSI to finish backfilling", async () => {
  const fake = createFakeDynamo()
  fake.table('ledger').setIndexState('open', 'backfilling')
  const rests = untilTableRests(fake.client, 'ledger')
  await expect.poll(() => fake.requests.length).toBeGreaterThan(1)
  fake.table('ledger').setIndexState('open', 'active')
  await rests
  const { client } = createFakeDynamo({ failRequest: () => ({ code: 'AccessDeniedException' }) })
  await expect(untilTableRests(client, 'ledger')).rejects.toMatchObject({ name: 'AccessDeniedException' })
})

it("the deployment test's report redacts account ids, credentials and user names", () => {
  const text = [
    'arn:aws:sts::123456789012:assumed-role/Admin/ann@example.com, arn:aws:iam::123456789012:user/team/ann',
    'cdk-hnb659fds-assets-123456789012-eu-central-1 at 1766692800000',
    `ASIA${'A'.repeat(16)} "SecretAccessKey": "abc/def"`,
  ].join('\n')
  const results = [{ title: 'deploy', status: 'failed', seconds: 1, text }] as const
  const report = renderReport({ facts: {}, statements: [], results, left: ['stack Shop: in 123456789012'] })
  expect(report).not.toMatch(/123456789012|ann|ASIA|abc/)
  expect(report).toContain('assets-<account>-eu-central-1 at 1766692800000')
  expect(report).toContain('stack Shop: in <account>')
})

it('the GitHub workflow for AWS tests has timeouts and credentials that outlast a GSI creation', () => {
  const workflow = readFileSync('.github/workflows/aws.yml', 'utf8')
  const numbers = (name: string) =>
    Array.from(workflow.matchAll(new RegExp(`${name}: (\\d+)`, 'g')), ([, n]) => Number(n))
  const [job = 0, test = 0, cleanUp = 0] = numbers('timeout-minutes')
  expect(AWS_PACE.changeSeconds).toBeGreaterThan(30 * 60)
  expect(Math.min(test, cleanUp) * 60).toBeGreaterThan(AWS_PACE.changeSeconds)
  expect(job).toBeGreaterThan(test + cleanUp)
  const [forTest = 0, forCleanUp = 0] = numbers('role-duration-seconds')
  expect(forTest > test * 60).toEqual(true)
  expect(forCleanUp > cleanUp * 60).toEqual(true)
})

it('the GitHub workflow for AWS tests deletes resources only if the deployment test has started', () => {
  const steps = readFileSync('.github/workflows/aws.yml', 'utf8').split(/^ +- /m)
  const deleting = steps.filter((step) => step.includes('--clean-up'))
  expect(deleting).toEqual([expect.stringContaining("if: always() && hashFiles('deploy-report.md') != ''\n")])
})

it.each([
  ['one of its resource names is already in use', 200, { Table: { TableStatus: 'ACTIVE' } }, 'these exist already'],
  ['IAM denies the check for existing resources', 400, { __type: 'AccessDeniedException' }, 'could not run'],
])('the deployment test changes nothing and writes no report if %s', async (_, status, answer, said) => {
  const actions = new Set<unknown>()
  await using server = createServer(({ headers }, response) => {
    actions.add(headers['x-amz-target'])
    // If the deployment test wrongly continues, deny its requests so that it fails fast instead of waiting for table
    // deletion.
    if (actions.size > 1) response.writeHead(400).end('{"__type":"AccessDeniedException"}')
    else response.writeHead(status).end(JSON.stringify(answer))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const env = {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_REGION: 'local',
    AWS_ACCESS_KEY_ID: 'local',
    AWS_SECRET_ACCESS_KEY: 'local',
  }
  const report = join(mkdtempSync(join(inject('testFiles'), 'report-')), 'report.md')
  const args = ['test/e2e/deploy/run.ts', '--target', 'running-emulator', '--only', 'assumptions', '--report', report]
  const { code, out } = await run(process.execPath, args, { env })
  expect(out).toContain(said)
  expect(code).toEqual(2)
  expect([...actions]).toEqual(['DynamoDB_20120810.DescribeTable'])
  expect(existsSync(report)).toEqual(false)
})

describe('a program that hangs', () => {
  const failureOf = (script: string) =>
    untilStopped(new AbortController().signal, () => run('bash', ['-c', script], { seconds: 2 })).then(
      () => 'It has ended',
      String,
    )

  it.concurrent.each([
    ['ignores SIGTERM', `trap '' TERM; tail -f /dev/null & echo "child $!"; wait`, 'It was killed'],
    ['has a child in another session', 'setsid tail -f /dev/null & echo "child $!"; wait', 'It was killed'],
    ['leaves a child that holds its output', 'tail -f /dev/null & echo "child $!"', 'keeps its output open'],
  ])('is reported with its output and processes, and killed, if it %s', async (_, script, problem) => {
    const failure = await failureOf(script)
    const [, pid = ''] = /Last output:\nchild (\d+)/.exec(failure) ?? []
    expect(failure).toMatch(new RegExp(`timed out after 2 s.*${problem}.*Processes:.*\\n *${pid} [^\\n]*tail -f`, 's'))
    await eventually('the child to end', async () => !isAlive(pid))
  })
})

it('typeUntil presses Ctrl-C for all processes of the command', async () => {
  // The text appears only when both programs have started.
  await expect(typeUntil(`bash -c 'tail -n +1 -f package.json | cat'`, /"name"/, '.')).resolves.toBeUndefined()
  await expect(typeUntil('echo other', /ready/, '.')).rejects.toThrow(/other/)
})

it('a program gets one Ctrl-C, even if it goes on printing', async () => {
  const script = `const alive = setInterval(() => {}, 1000)
    process.once('SIGINT', () => { console.log('stopping'); setTimeout(clearInterval, 200, alive) })
    console.log('ready')`
  const ended = await run(process.execPath, ['-e', script], { interruptIf: (printed) => printed.includes('ready') })
  expect(ended).toMatchObject({ code: 0, out: 'ready\nstopping\n' })
})

it.each([
  ['npm install dynamodb-outbox zod', 'install built.tgz zod\n'],
  ['npm i --save-dev zod@4 dynamodb-outbox', 'i --save-dev zod@4 built.tgz\n'],
  ['true && pnpm add dynamodb-outbox', 'add built.tgz\n'],
  ['npm install zod && npm uninstall dynamodb-outbox', 'install zod\nuninstall dynamodb-outbox\n'],
])('a page that installs the package by name gets the build of this checkout: %s', async (line, printed) => {
  const env = { ...process.env, OUTBOX_PACKAGE: 'built.tgz' }
  expect(await type(`npm() { echo "$@"; }; pnpm() { echo "$@"; }\n${line}`, '.', env)).toBe(printed)
})

it('a shop whose installation has failed does not count as installed, because npx would download the package', async () => {
  const shop = mkdtempSync(join(inject('testFiles'), 'shop-'))
  writeFileSync(join(shop, 'package.json'), '{}')
  vi.stubEnv('PATH', shop)
  onTestFinished(() => void vi.unstubAllEnvs())
  await expect(installShop(shop)).rejects.toThrow(/spawn npm ENOENT/)
})
