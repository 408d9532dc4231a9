import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { Command } from 'commander'
import { zipSync } from 'fflate'
import { formatTemplate, MAX_BODY_BYTES } from '../../../cdk/template/format-template.ts'
import type { ConsumerOutline } from '../../deployment/declaration.ts'
import { describePattern, patternsInHandlers } from '../../deployment/patterns.ts'
import { createCommand, JSON_HELP } from '../command.ts'
import { type Io, usageError } from '../io.ts'
import { exact } from '../report.ts'
import { nameConsumers, type TemplateConsumer } from '../template/consumer-part.ts'
import { readConsumers } from '../template/read-consumers.ts'
import { archiveOf, repeatConsumer, type Template } from '../template/repeat-consumer.ts'

type Options = {
  readonly out: string
  readonly keep?: string
  readonly verify?: boolean
  readonly yes?: boolean
  readonly json?: boolean
}

const WITHOUT_VERIFIER = 'The new template lacks the verifier and its alarms. To keep them, add --verify.'

/** Writes the template and the code that the build has created from the constructs. */
export function templateCommand(io: Io): Command {
  const about = {
    name: 'template',
    summary: 'write a CloudFormation template for an outbox and its consumers',
    examples: ['template payment.ts shipping.ts --out infra/', 'template --out infra/'],
  }
  return createCommand<Options>(about, io, async ({ out, keep, verify = false, yes, json }, sources) => {
    const path = join(out, 'template.json')
    if (existsSync(path) && !yes)
      throw usageError(`${path} exists. Add --yes to replace it. You lose your changes in this file.`)
    const consumers = nameConsumers(await readAll(sources, io), keep)
    const contents = await render(consumers, verify)
    const template = String(contents['template.json'])
    const before = await readFile(path, 'utf8').catch(() => '')
    const warnings = [
      ...describeLostStores(before, template),
      ...(!verify && before.includes('"verifier.zip"') ? [WITHOUT_VERIFIER] : []),
      ...describe(consumers, template),
    ]
    await mkdir(out, { recursive: true })
    for (const [name, content] of Object.entries(contents)) await writeFile(join(out, name), content)

    const files = Object.keys(contents).map((name) => join(out, name))
    const code = consumers.map(({ outline, archive }) => ({ name: outline.name, code: join(out, archive) }))
    for (const warning of warnings) io.err(`warning: ${warning}\n`)
    const missing = `Add the code of your consumers: ${code.map(({ code }) => code).join(', ')}`
    return {
      json: { files, ...(code.length > 0 && { consumers: code }) },
      text: files.map(exact),
      remarks: !json && code.length > 0 && exact(missing),
      ok: true,
    }
  })
    .argument('[file...]', 'modules that export the options of createConsumer; default: one consumer for all events')
    .requiredOption('--out <folder>', 'the folder for template.json, relay.zip and sweeper.zip')
    .option('--keep <consumer>', 'the consumer that keeps the queue and ledger of a template without files')
    .option('--verify', 'add a function that runs verify once a day, and its alarms')
    .option('--yes', 'replace an existing template')
    .option('--json', JSON_HELP)
}

async function readAll(files: readonly string[], { signal }: Io): Promise<readonly ConsumerOutline[]> {
  const outlines: ConsumerOutline[] = []
  for (const file of new Map(files.map((one) => [resolve(one), one])).values())
    outlines.push(...(await readConsumers(file, signal)))
  return outlines
}

/** The files to write, by their names. */
async function render(
  consumers: readonly TemplateConsumer[],
  verify: boolean,
): Promise<Record<string, string | Uint8Array>> {
  const folder = builtFolder()
  const built = await readFile(join(folder, verify ? 'template-verify.json' : 'template.json'), 'utf8')
  const codeOf = async (name: string) => zip('index.mjs', await readFile(join(folder, name, 'index.mjs')))
  const code = {
    'relay.zip': await codeOf('relay'),
    'sweeper.zip': await codeOf('sweeper'),
    ...(verify && { 'verifier.zip': await codeOf('verifier') }),
  }
  if (consumers.length === 0) return { 'template.json': built, ...code }
  const { template, routesFile } = repeatConsumer(JSON.parse(built), consumers)
  const layer = routesFile && { [archiveOf(routesFile)]: zip(routesFile.name, Buffer.from(routesFile.text)) }
  return { 'template.json': formatTemplate(template), ...code, ...layer }
}

function describe(consumers: readonly TemplateConsumer[], template: string): readonly string[] {
  const warnings = consumers.flatMap(({ outline }) => patternsInHandlers(outline).map(describePattern))
  const policies = Object.keys((JSON.parse(template) as Template).Outputs).filter((key) =>
    key.startsWith('OperatorPolicy'),
  )
  if (policies.length > 1)
    warnings.push(`One policy of IAM is too small for all consumers. Operators need ${policies.join(', ')}.`)
  if (Buffer.byteLength(template) > MAX_BODY_BYTES)
    warnings.push(
      'CloudFormation takes a template of this size only from S3. Deploy it with --s3-bucket, or by its URL.',
    )
  return warnings
}

/** A queue or table under another logical id is a new, empty one. */
function describeLostStores(before: string, after: string): readonly string[] {
  const storesIn = (template: string): readonly string[] =>
    template.match(/\w+(?=":\s*\{\s*"Type":\s*"AWS::(SQS::Queue|DynamoDB::\w*Table)")/g) ?? []
  const lost = storesIn(before).filter((id) => !storesIn(after).includes(id))
  if (lost.length === 0) return []
  const wasBuilt = lost.some((id) => id.startsWith('OutboxConsumerQueue'))
  const advice = wasBuilt
    ? 'To keep them, run this again with --keep and the name of their consumer.'
    : 'Did you leave out a file?'
  return [`The new template lacks ${lost.join(', ')}. If you deploy it, nothing reads them any more. ${advice}`]
}

/** The fixed time gives the same bytes for the same content. Lambda needs a file that everybody can read. */
function zip(name: string, content: Uint8Array): Uint8Array {
  return zipSync({ [name]: [content, { os: 3, attrs: 0o100644 << 16, mtime: new Date(1980, 0, 2) }] })
}

/** The package has the template beside the command. In the repository, `npm run build` creates it. */
function builtFolder(): string {
  const folders = ['functions', '../../../dist/functions'].map((path) => join(import.meta.dirname, path))
  const folder = folders.find((path) => existsSync(join(path, 'template.json')))
  if (folder === undefined) throw usageError('The template is missing. Run `npm run build` in the repository.')
  return folder
}
