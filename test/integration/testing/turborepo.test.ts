import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterEach, expect, inject, it, onTestFinished, vi } from 'vitest'
import { startLocalAws, waitFor } from '../../../src/testing/index.ts'

const source = (path: string): string => join(import.meta.dirname, '../../../src', path)
const TURBO = 'node_modules/.bin/turbo'

/**
 * Stands in for Turborepo with a task whose `envMode` is strict. It passes on only a few variables.
 * Like a package manager, the task starts the app through a shell.
 */
const STRICT_TURBO = `
  const { PATH, NODE_OPTIONS } = process.env
  const task = "require('node:child_process').execSync('env', { stdio: 'inherit' })"
  require('node:child_process').execFileSync(process.execPath, ['-e', task], { env: { PATH, NODE_OPTIONS, TURBO_HASH: '1f' }, stdio: 'inherit' })
  console.log('Tasks: 1 successful')`

/** Creates a monorepo whose only app prints its environment. */
async function createMonorepo(): Promise<string> {
  const root = await mkdtemp(join(inject('testFiles'), 'turbo-'))
  const files = {
    'turbo.json': '{}',
    'node_modules/turbo/bin/turbo': STRICT_TURBO,
    'apps/shop/ship.mjs': `import { createConsumer, on } from '${source('consumer/index.ts')}'
      export const handler = createConsumer({ name: 'shipping', handlers: [on('order.placed', 'ship', () => {})] })`,
  }
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(root, name)), { recursive: true })
    await writeFile(join(root, name), text)
  }
  await mkdir(dirname(join(root, TURBO)))
  await symlink('../turbo/bin/turbo', join(root, TURBO))
  return root
}

const shell = { ...process.env }
afterEach(() => {
  vi.restoreAllMocks()
  for (const name of Object.keys(process.env)) if (!(name in shell)) delete process.env[name]
  Object.assign(process.env, shell)
})

async function startKitIn(root: string, setEnv = true) {
  vi.spyOn(process, 'cwd').mockReturnValue(join(root, 'apps/shop'))
  const aws = await startLocalAws({ setEnv })
  onTestFinished(() => aws.stop())
  return aws
}

const node = async (args: readonly string[], env = process.env): Promise<string> =>
  (await promisify(execFile)(process.execPath, args, { env })).stdout

it.each([true, false])('a strict task gets the variables of the kit (setEnv: %s)', async (setEnv) => {
  const root = await createMonorepo()
  const aws = await startKitIn(root, setEnv)
  const printed = await node([join(root, TURBO)], setEnv ? process.env : { ...process.env, ...aws.env })
  const { NODE_OPTIONS: _, ...variables } = aws.env
  expect(printed.split('\n')).toEqual(expect.arrayContaining(Object.entries(variables).map((pair) => pair.join('='))))
})

it("a later kit replaces the flags of a stopped one, and keeps the user's", async () => {
  process.env['NODE_OPTIONS'] = '--no-deprecation'
  const root = await createMonorepo()
  await (await startKitIn(root)).stop()
  const { address } = await startKitIn(root)

  expect(process.env['NODE_OPTIONS']).toMatch(/^--require="[^"]+" --conditions=\S+ --no-deprecation$/)
  expect(await node([join(root, TURBO)])).toContain(`SQS=${address.sqsEndpoint}\n`)
})

it.each([
  ['a variable that was removed outside a task', { AWS_REGION: undefined, TURBO_HASH: undefined }, 'undefined\n'],
  ["a task's own value", { AWS_REGION: 'eu-west-1', TURBO_HASH: '1f' }, 'eu-west-1\n'],
])('the kit leaves %s alone', async (_, env, printed) => {
  await startKitIn(await createMonorepo())
  expect(await node(['-p', 'process.env.AWS_REGION'], { ...process.env, ...env })).toBe(printed)
})

it('a test that itself runs in a task can remove a variable for its child, and can start a strict task', async () => {
  process.env['TURBO_HASH'] = 'test'
  const root = await createMonorepo()
  const { address } = await startKitIn(root)

  const env = { ...process.env, AWS_REGION: undefined }
  expect(await node(['-p', '[process.env.AWS_REGION, process.env.LOCAL_AWS].join()'], env)).toBe(',\n')
  expect(await node([join(root, TURBO)])).toContain(`SQS=${address.sqsEndpoint}\n`)
})

it("a strict task's script can remove a variable that was restored", async () => {
  await startKitIn(await createMonorepo())
  const packageManager = `
    console.log(process.env.AWS_ACCESS_KEY_ID)
    delete process.env.AWS_ACCESS_KEY_ID
    child_process.execFileSync(process.execPath, ['-p', 'process.env.AWS_ACCESS_KEY_ID'], { stdio: 'inherit' })`
  const env = { NODE_OPTIONS: process.env['NODE_OPTIONS'], TURBO_HASH: '1f' }
  expect(await node(['-e', packageManager], env)).toBe('local\nundefined\n')
})

it("Next.js gets the variables, and only the user's flags", async () => {
  process.env['NODE_OPTIONS'] = '--require node:os'
  const root = await createMonorepo()
  await startKitIn(root)
  const next = join(root, 'node_modules/.bin/next')
  await writeFile(next, 'console.log(process.env.AWS_ACCESS_KEY_ID, process.env.NODE_OPTIONS)')

  const env = { NODE_OPTIONS: process.env['NODE_OPTIONS'], TURBO_HASH: '1f' }
  expect(await node([next], env)).toBe('local --require node:os\n')
})

it('the kit sets no NODE_OPTIONS outside a Turborepo', async () => {
  const { env } = await startKitIn(await mkdtemp(join(inject('testFiles'), 'plain-')))
  expect(env).not.toHaveProperty('NODE_OPTIONS')
})

it('a strict task gets the variables of `dev`', async () => {
  const root = await createMonorepo()
  const argv = [source('cli/bin.ts'), 'dev', 'apps/shop/ship.mjs', '--port', '0', '--', process.execPath, TURBO]
  const dev = spawn(process.execPath, argv, { cwd: root })
  const ended = once(dev, 'exit')
  onTestFinished(async () => void (dev.kill() && (await ended)))
  let out = ''
  for (const stream of [dev.stdout, dev.stderr]) stream.on('data', (text) => (out += text))

  await waitFor(() => out.includes('has ended'), { timeoutMs: 100_000, describe: () => out })
  const [, endpoint] = /DynamoDB runs at (\S+)/.exec(out) ?? []
  expect(out).toContain(`\nAWS_ENDPOINT_URL_DYNAMODB=${endpoint}\n`)
  expect(out).toMatch(/^AWS_ACCESS_KEY_ID=local$/m)
  expect(out).toMatch(/^\w*CONSUMERS=shipping=/m)
})
