import '../../support/tooling/environment.ts'
import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { strFromU8, unzipSync } from 'fflate'
import { readSection } from '../../support/project/pages.ts'
import { pinVersions } from '../../support/project/pinned.ts'
import { writeFiles } from '../deploy/pages.ts'
import { copyRepository, ROOT, type } from '../deploy/shell.ts'

/**
 * `npm run test:patch-bundled` types the steps of SECURITY.md that replace a bundled package, and installs the result over the
 * original package. Any version other than the locked one can stand in for a fix. It leaves out `npm test` and the deployment.
 */

type Fix = { readonly name: string; readonly version: string }

/** package.json names it twice: for development, and as a peer. */
const DIRECT: Fix = { name: '@aws-sdk/client-sqs', version: '3.1183.0' }
/** The SDK requires an exact version of it. */
const PINNED: Fix = { name: 'mnemonist', version: '0.38.5' }

const steps = await readSection('SECURITY.md#fix-a-bundled-package-before-the-next-release')
const folder = await mkdtemp(join(tmpdir(), 'outbox-rebuild-'))
const clone = join(folder, 'clone')
const project = join(folder, 'project')

pinVersions()
try {
  await Promise.all([mkdir(clone), mkdir(project)])
  await copyRepository(clone)
  await type('npm init -y && npm install @aws-sdk/client-dynamodb @aws-sdk/client-sqs tsx', project)
  await writeFiles('README.md#dynamodb-outbox', project)

  await typeStep('npm ci')
  await typeStep('npm pack')
  const before = await installAndListRelay()
  for (const { name, version } of [DIRECT, PINNED]) assert.notEqual(before[`node_modules/${name}`]?.version, version)

  await typeStep('npm install --save-dev', DIRECT)
  await typeStep('npm update', PINNED)
  await typeStep('npm pack')
  assert.deepEqual(await noticedVersions(DIRECT), [DIRECT.version])
  assert.deepEqual(await noticedVersions(PINNED), [before[`node_modules/${PINNED.name}`]?.version])

  await typeStep('npm pkg set', PINNED)
  await typeStep('npm pack')
  assert.deepEqual(await noticedVersions(PINNED), [PINNED.version])

  const after = await installAndListRelay()
  for (const { name, version } of [DIRECT, PINNED]) assert.equal(after[`node_modules/${name}`]?.version, version)
  assert.deepEqual(await peersOf(join(project, 'node_modules/dynamodb-outbox')), await peersOf(ROOT))
  console.log('The relay has both versions, and the package has the same peer dependencies')
} finally {
  await rm(folder, { recursive: true, force: true })
}

/** The command of the steps that begins with `start`. */
function findCommand(start: string): string {
  const printed = steps.split('`').find((part) => part.startsWith(start))
  assert(printed, `No step has ${start}`)
  return printed
}

async function typeStep(start: string, fix?: Fix): Promise<void> {
  const printed = findCommand(start)
  const command = fix ? printed.replaceAll('<name>', fix.name).replaceAll('<fixed version>', fix.version) : printed
  console.log(command)
  await type(command, clone)
}

async function noticedVersions({ name }: Fix): Promise<readonly string[]> {
  const notices = await readFile(join(clone, 'dist/THIRD-PARTY-NOTICES.txt'), 'utf8')
  return notices.match(new RegExp(`(?<=^${name} )\\d\\S*`, 'gm')) ?? []
}

/** Installs the clone's tarball, whose name never changes. Returns the packages that the relay's zip file lists. */
async function installAndListRelay(): Promise<Record<string, { readonly version: string }>> {
  const tarball = await type(`cp *.tgz ${project} && printf %s *.tgz`, clone)
  await type(findCommand('npm install ./').replace('<tarball>', tarball), project)

  await type('npx dynamodb-outbox template shop.ts --out infra --yes', project)
  const list = unzipSync(await readFile(join(project, 'infra/relay.zip')))['package-lock.json']
  assert(list, 'The zip file lists no packages')
  return JSON.parse(strFromU8(list)).packages
}

async function peersOf(root: string): Promise<unknown> {
  return JSON.parse(await readFile(join(root, 'package.json'), 'utf8')).peerDependencies
}
