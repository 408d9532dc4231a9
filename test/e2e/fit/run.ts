import '../../support/tooling/environment.ts'
import { rmSync } from 'node:fs'
import { cp, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { forEachConcurrently } from '../../../src/base/pool.ts'
import { renderTable } from '../../../src/cli/render.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { pinVersions } from '../../support/project/pinned.ts'
import { type } from '../deploy/shell.ts'
import type { Shell } from './cdk-init.ts'
import { type GeneratedProject, INSTALLATIONS, type Installation, type Project } from './installations.ts'

/**
 * `npm run test:compatibility [-- --json] [-- --only <part of a title>]` installs the packed package together with common tools,
 * in their newest versions and in the oldest ones that it supports.
 *
 * Small projects compile an app with their own settings, and the app handles an event. The exit code is 1 if a step of
 * a project fails. Then its output is printed.
 */

const ROOT = join(import.meta.dirname, '../../..')
const APP = join(import.meta.dirname, 'app')
const AT_ONCE = 2
const STEPS = ['installed', 'compiled', 'handled'] as const

/** The result of a project. */
type Row = {
  readonly title: string
  readonly runner: string
  readonly module: string
  readonly moduleResolution: string
  readonly seconds: number
  /** The step that failed, and its output. */
  readonly failed?: { readonly step: (typeof STEPS)[number]; readonly output: string }
}

async function main(): Promise<void> {
  const { values } = parseArgs({ options: { json: { type: 'boolean' }, only: { type: 'string', default: '' } } })
  pinVersions()
  const installations = INSTALLATIONS.filter(({ title }) => title.includes(values.only))
  const folder = await mkdtemp(join(tmpdir(), 'outbox-fit-'))
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
  say('building and packing')
  await run(`npm pack --pack-destination ${folder}`, ROOT)
  const tarball = join(folder, ...(await readdir(folder)))

  const total = installations.reduce((sum, { projects }) => sum + projects.length, 0)
  const rows: Row[] = []
  await forEachConcurrently(installations, AT_ONCE, async (installation) => {
    const home = await mkdtemp(join(folder, 'installation-'))
    await writeFile(join(home, 'package.json'), '{ "private": true }')
    const packages = [tarball, ...installation.packages].join(' ')
    const installing = run(`npm install --prefer-offline --no-audit --no-fund ${packages}`, home)
    for (const project of installation.projects) {
      const row = await tryProject({ installation, project, home, installing })
      rows.push(row)
      const { title, runner, module, moduleResolution, failed } = row
      const verdict = failed === undefined ? 'ok' : `NOT ${failed.step}`
      say(`[${rows.length}/${total}] ${title}: ${runner}, ${module}, ${moduleResolution}: ${verdict}`)
    }
    await rm(home, { recursive: true })
  })
  const sorted = installations.flatMap(({ title }) => rows.filter((row) => row.title === title))
  process.stdout.write(values.json === true ? `${JSON.stringify(sorted)}\n` : render(sorted))
  process.exitCode = rows.length > 0 && rows.every(({ failed }) => failed === undefined) ? 0 : 1
}

type Trial = {
  readonly installation: Installation
  readonly project: Project | GeneratedProject
  readonly home: string
  readonly installing: Promise<unknown>
}

async function tryProject({ installation, project, home, installing }: Trial): Promise<Row> {
  const started = performance.now()
  const folder = await mkdtemp(join(home, 'project-'))
  const shell: Shell = (command) => run(command, folder)
  const work = {
    installed: () => installing,
    compiled: async () => {
      await ('create' in project ? project.create(folder, shell) : writeProject(folder, project, installation))
      await run('tsc', folder)
    },
    handled: () => {
      if ('use' in project) return project.use(folder, shell)
      return project.source === 'writer' ? handleWritten(project, folder) : runCommands(project, folder)
    },
  }
  let failed: Row['failed']
  for (const step of STEPS) {
    try {
      if (failed === undefined) await work[step]()
    } catch (error) {
      failed = { step, output: String(error) }
    }
  }
  const { runner, module, moduleResolution } = project
  const seconds = Math.round((performance.now() - started) / 1000)
  return { title: installation.title, runner, module, moduleResolution, seconds, ...(failed && { failed }) }
}

/** The app with a call to it, and the settings of the project. */
async function writeProject(folder: string, project: Project, { skipLibCheck = false }: Installation): Promise<void> {
  const { module, moduleResolution, source, call = '', files } = project
  const es = module === 'ES module'
  const compilerOptions = {
    module: moduleResolution === 'nodenext' ? 'nodenext' : 'esnext',
    moduleResolution,
    // The package's types must not need the `lib` of Temporal.
    target: 'es2022',
    types: ['node'],
    strict: true,
    esModuleInterop: true,
    skipLibCheck,
    // Only the declarations that come with TypeScript itself.
    skipDefaultLibCheck: true,
    rootDir: '.',
    outDir: 'out',
  }
  const all = { 'package.json': { type: es ? 'module' : 'commonjs' }, 'tsconfig.json': { compilerOptions }, ...files }
  for (const [name, content] of Object.entries(all)) await writeFile(join(folder, name), JSON.stringify(content))
  await writeFile(join(folder, 'app.test.ts'), `${await readFile(join(APP, `${source}.ts`), 'utf8')}${call}\n`)
  if (project.beside !== undefined) await cp(join(APP, project.beside), join(folder, project.beside))
}

async function runCommands({ commands }: Project, folder: string, env: NodeJS.ProcessEnv = {}): Promise<void> {
  for (const command of commands) await run(command, folder, env)
}

/** For an app that only writes events. Relay and consumer run here, and use the same table. */
async function handleWritten(project: Project, folder: string): Promise<void> {
  await using aws = await startLocalAws()
  const queue = await aws.createQueue('orders.fifo', { deadLetter: true })
  const handled: unknown[] = []
  await aws.startRelay({ queue })
  aws.startConsumer({ queue, name: 'app', handlers: [on('order.placed', 'note', ({ data }) => handled.push(data))] })
  await runCommands(project, folder, { ...aws.env, OUTBOX_TABLE: aws.outboxTable })
  await aws.idle()
  if (handled.length !== 1) throw new Error(`Expected one handled event, got ${handled.length}`)
}

/** Runs a command with the tools of the project, and with this Node.js. */
function run(command: string, cwd: string, env: NodeJS.ProcessEnv = {}): Promise<string> {
  const PATH = [join(cwd, '../node_modules/.bin'), dirname(process.execPath), process.env['PATH']].join(delimiter)
  return type(command, cwd, { ...process.env, PATH, ...env })
}

const COLUMNS = ['project', 'runs in', 'module', 'moduleResolution', ...STEPS, 'seconds'].map((head) => ({ head }))

function render(rows: readonly Row[]): string {
  const lines = rows.map(({ title, runner, module, moduleResolution, seconds, failed }, n) => {
    const failedAt = failed === undefined ? STEPS.length : STEPS.indexOf(failed.step)
    const [installed = '', ...others] = STEPS.map((_, step) =>
      step < failedAt ? 'yes' : step === failedAt ? 'FAILED' : '',
    )
    const isShared = installed === 'yes' && rows[n - 1]?.title === title
    return [title, runner, module, moduleResolution, isShared ? 'as above' : installed, ...others, `${seconds}`]
  })
  const failures = rows.flatMap(({ title, runner, failed }) =>
    failed === undefined ? [] : `\n${title}, ${runner}: not ${failed.step}\n${failed.output}\n`,
  )
  return `${renderTable(COLUMNS, lines, 140)}${failures.join('')}`
}

function say(line: string): void {
  process.stderr.write(`${line}\n`)
}

// Also remove the folder if this process is stopped.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

await main()
