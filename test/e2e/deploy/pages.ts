import assert from 'node:assert/strict'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { freePort } from '../../support/free-port.ts'
import { REPAIR_PAGES, readBlocks, readCommands, readPages, withYes } from '../../support/project/pages.ts'
import { environmentForInstall } from './login.ts'
import { pace, ROOT, run, type, typeUntil } from './shell.ts'

/** Each command that was typed, after its folder. */
const typed = new Set<string>()
/** Commands for the clone. CI and `npm run test:install` type them. */
const IN_CLONE = /^(npm ci && |export OUTBOX_PACKAGE=)/
/** What a reader of a page writes differently. */
type Names = Readonly<Record<string, string>>

/**
 * Does what a page or one of its sections says: writes every file, and types every command as it is printed, unless it was
 * typed in this folder before.
 */
export async function follow(page: string, folder: string, names: Names = {}): Promise<void> {
  await mkdir(folder, { recursive: true })
  for (const block of await readBlocks(page)) {
    if (block.kind === 'file') await write(join(folder, block.name), block.text)
    else
      await typeBlock(
        block.lines.filter((line) => !IN_CLONE.test(line)),
        folder,
        names,
      )
  }
}

/** Only writes the files of a page or of one of its sections. */
export async function writeFiles(page: string, folder: string): Promise<void> {
  for (const block of await readBlocks(page))
    if (block.kind === 'file') await write(join(folder, block.name), block.text)
}

/** Only types the commands of a section, so that changes to its files stay. */
export async function typeCommands(page: string, folder: string, names: Names = {}): Promise<void> {
  await typeBlock(await readCommands(page), folder, names)
}

async function write(path: string, text: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await writeFile(path, text)
}

async function typeBlock(lines: readonly string[], folder: string, names: Names): Promise<void> {
  const variables = lines.filter((line) => line.startsWith('export '))
  for (const line of lines) {
    // Several sections end with the same `resume`, and a pause can come between them.
    if (typed.has(`${folder} ${line}`) && !line.includes('dynamodb-outbox resume ')) continue
    typed.add(`${folder} ${line}`)
    const named = Object.entries(names).reduce((text, [printed, name]) => text.replaceAll(printed, name), line)
    for (const one of [named, ...withYes(named)]) await typeLine([...variables, one].join('\n'), folder)
  }
}

/** Types the only command of a page that begins like this. */
export async function typeDocumented(page: string, start: string, folder: string): Promise<string> {
  const lines = await readCommands(page)
  const [line = '', ...more] = lines.filter((one) => one.startsWith(start))
  assert(line !== '' && more.length === 0, `${page} has one command that begins with ${start}`)
  typed.add(`${folder} ${line}`)
  return type(line, folder)
}

const EVENT = `{ source: 'shop', type: 'order.placed', data: { id: 'dev', orderId: 'dev', customerId: 'dev', item: 'tea' } }`
const SEND = `node -e "require('dynamodb-outbox').createOutbox().transact({ events: [${EVENT}] })"`

async function typeLine(line: string, folder: string): Promise<void> {
  const [, name = ''] = /^npx dynamodb-outbox (\S+)/m.exec(line) ?? []
  if (line.endsWith('emulator.py')) return typeUntil(line, /^export AWS_ENDPOINT_URL=http:/m, folder)
  if (name === 'console') return typeUntil(line, /http:\S+/, folder)
  if (DEV_FLAG.test(line)) return typeBesideDev(line, folder)
  // The reader sends an event on its page, or in the shell that it starts.
  const send = line.endsWith(' -- bash') ? ` <<< ${JSON.stringify(SEND)}` : line.includes(' -- ') ? '' : ` -- ${SEND}`
  if (name === 'dev') return typeUntil(line + send, /\w+\/[\w-]+ \(.*: handled/, folder)
  // These end with 1 if something needs attention.
  const looks = /^(status|dead-letters|doctor|verify)$/.test(name) && (name === 'verify' || !line.includes('--yes'))
  // `logs tail` needs version 2 of the AWS CLI. The emulator has version 1.
  const older = line.replace(/^aws logs tail (.*) --since 30m$/, 'aws logs filter-log-events --log-group-name $1')
  const env = name === 'install' ? await environmentForInstall() : process.env
  await type(looks ? `${line} || [ $? = 1 ]` : older, folder, env)
}

const DEV_FLAG = / --dev \d+/

/** Types a command as in a second terminal, while the tutorial's `dev` runs. The printed port may be another program's. */
async function typeBesideDev(line: string, folder: string): Promise<void> {
  const port = await freePort()
  const dev = `npx dynamodb-outbox dev ship-order.ts --table shop=pk --port ${port}`
  const beside = `grep -q 'Press Ctrl-C' && ${line.replace(DEV_FLAG, ` --dev ${port}`)}; echo "Exit code: $?"; cat`
  const { out, err } = await run('bash', ['-c', `${dev} | { ${beside}; }`], {
    cwd: folder,
    seconds: pace.waitSeconds,
    interruptIf: (printed) => /Exit code: \d/.test(printed),
  })
  assert.match(out, /shipping.*Exit code: 0/s, `${line}\n${out}${err}`)
}

/** What else CI runs. `npm run test:install` types the commands of its page. */
const OTHERS = ['.ci/run', '.github/workflows/aws.yml', 'docs/start/install.md']

/** `npm run test:contributing` follows the first page, and `npm run drills` pastes every block of the others. */
const FOLLOWED_ELSEWHERE = ['CONTRIBUTING.md', 'CHANGELOG.md', ...REPAIR_PAGES]

/** Only the part `tools` types these. */
const OF_TOOLS = ['docs/guides/without-cdk.md#sam', 'docs/guides/without-cdk.md#terraform']

/** Every command of README and docs must have been typed. `npm run test:examples` types those of the examples. */
export async function findNoOthers(): Promise<string> {
  const commands = Array.from(typed, (command) => command.replace(/^\S+ /, ''))
  const ofTools = await Promise.all(OF_TOOLS.map(readCommands))
  assert.deepEqual(await commandsBeside([...commands, ...ofTools.flat()]), [])
  return `${new Set(commands).size} commands`
}

/** One `aws` command that changes nothing. A page may show it even if the emulator cannot run it. */
const ONLY_READS = /^aws [\w-]+ ((describe|filter|get|list|lookup)-[\w-]+|query|scan|tail)( ('[^']*'|[^';&|`(])*)?$/

/** The commands of README and docs that need a test, but are not among these, and that CI does not type elsewhere. */
export async function commandsBeside(commands: readonly string[]): Promise<readonly string[]> {
  const known = new Set(commands)
  const others = (await Promise.all(OTHERS.map((file) => readFile(join(ROOT, file), 'utf8')))).join()
  const pages = [...(await readPages()).keys()].filter((page) => !FOLLOWED_ELSEWHERE.includes(page))
  const lines = (await Promise.all(pages.map(readCommands))).flat().filter((line) => !ONLY_READS.test(line))
  return lines.filter((line) => !known.has(line) && !line.split(' && ').every((part) => others.includes(part)))
}
