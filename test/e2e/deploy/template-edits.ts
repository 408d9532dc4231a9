import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Template } from '../../../src/template/cloudformation.ts'
import { readCommands } from '../../support/project/pages.ts'
import { follow, writeFiles } from './pages.ts'
import { resourceId, resourceIds } from './sample.ts'
import { type } from './shell.ts'
import { failOnce, LINT, PAGE, STACK } from './template.ts'

/* These steps continue in the folder where `deployTemplate` has deployed the stack and the functions. */

const MAIL = `import { on } from 'dynamodb-outbox/consumer'
export const mail = { name: 'mail', handlers: [on('order.shipped', 'send', async () => {})] }`
const WITH_MAIL = { '--own-functions': 'src/mail.ts --own-functions' }

const aws = async (command: string) => JSON.parse(await type(`aws ${command} --output json`))

/** Unlike `follow`, this also types the commands that were typed in this folder before. */
async function repeat(section: string, folder: string, names: Record<string, string> = {}): Promise<void> {
  const printed = (await readCommands(section)).join(' && ')
  await type(
    Object.entries(names).reduce((text, [from, to]) => text.replaceAll(from, to), printed),
    folder,
  )
}

export async function deployEdits(folder: string): Promise<void> {
  await follow('docs/guides/without-cdk.md#customize-the-template', folder)
  await deployAndCheck(folder)
  await failOnce()
  await writeFile(join(folder, 'src/mail.ts'), MAIL)
  await repeat(`${PAGE}#customize-the-template`, folder, WITH_MAIL)
  await deployAndCheck(folder)
  assert(await resourceId('OutboxMailLedger', STACK))
  await type(LINT, folder)
}

async function deployAndCheck(folder: string): Promise<void> {
  await repeat(`${PAGE}#the-stack`, folder)
  const ids = await resourceIds(STACK)
  for (const id of ['OutboxRelayLogsDE212B1C', 'OutboxSweeperLogsC3360BD5']) {
    const { logGroups } = await aws(`logs describe-log-groups --log-group-name-prefix ${ids[id]}`)
    assert.equal(logGroups[0].retentionInDays, 30)
  }
  // The emulator does not store the boundary of a role, so this reads the stack's template.
  const { Resources }: Template = (await aws(`cloudformation get-template --stack-name ${STACK}`)).TemplateBody
  const roles = Object.values(Resources).filter(({ Type }) => Type === 'AWS::IAM::Role')
  assert.equal(roles.length, 5)
  for (const { Properties } of roles) assert.match(JSON.stringify(Properties['PermissionsBoundary']), /my-boundary/)
}

async function setSweeperSchedule(State: 'ENABLED' | 'DISABLED'): Promise<void> {
  const Name = await resourceId('OutboxSweeperScheduleC3DC31FC', STACK)
  const { ScheduleExpression, FlexibleTimeWindow, Target } = await aws(`scheduler get-schedule --name ${Name}`)
  const input = JSON.stringify({ Name, ScheduleExpression, FlexibleTimeWindow, Target, State })
  await aws(`scheduler update-schedule --cli-input-json '${input}'`)
}

export async function deployRestoredTables(folder: string): Promise<void> {
  await setSweeperSchedule('DISABLED')
  const restore = async (id: string) => {
    const damaged = await resourceId(id, STACK)
    const names = { ' restored': ` ${damaged}-restored`, '<outbox table>': damaged }
    await repeat('docs/operate/restore.md#create-the-new-table', folder, names)
    return (await aws(`dynamodb describe-table --table-name ${damaged}-restored`)).Table
  }
  const table = await restore('OutboxTable')
  const ledger = await restore('OutboxShippingLedger')
  await writeFiles('docs/operate/restore.md#without-cdk', folder)
  const path = join(folder, 'outbox-edit.mjs')
  const others = `template.Resources.OutboxSweeperD9EF836C.Properties.MemorySize = 512
  restore(template, 'OutboxShippingLedger5EE5C903', { tableArn: '${ledger.TableArn}' })`
  const edit = (await readFile(path, 'utf8'))
    .replace('// Keep your other edits here.', others)
    .replace('<table ARN>', table.TableArn)
    .replace('<stream ARN>', table.LatestStreamArn)
  await writeFile(path, edit)
  // This edit drops the permissions boundary on purpose.
  await repeat(`${PAGE}#customize-the-template`, folder, {
    ...WITH_MAIL,
    '--yes': '--yes --accept-loss PermissionsBoundary',
  })
  await type(LINT, folder)
  await repeat(`${PAGE}#the-stack`, folder)
  await repeat(`${PAGE}#serverless-framework`, folder)
  await setSweeperSchedule('ENABLED')

  const count = async ({ TableName }: { TableName: string }): Promise<number> =>
    (await aws(`dynamodb scan --table-name ${TableName} --select COUNT`)).Count
  const before = { table: await count(table), ledger: await count(ledger) }
  await failOnce()
  assert((await count(table)) > before.table && (await count(ledger)) > before.ledger)
}

const CALLS = [
  `edits.alarmTopic(template, 'arn:aws:sns:us-east-1:111111111111:on-call')`,
  `template.Parameters.KeyArn = { Type: 'String' }; edits.encryptionKey(template, { Ref: 'KeyArn' })`,
  `edits.vpc(template, { subnetIds: ['subnet-0123abcd'], securityGroupIds: ['sg-0123abcd'] })`,
  'edits.reservedConcurrency(template, 40)',
  'edits.keepRelayed(template, { days: 30 })',
  'edits.throwawayStage(template)',
]

export async function lintShippedEdits(folder: string): Promise<void> {
  for (const [n, call] of [...CALLS, CALLS.join('; ')].entries()) {
    const edit = `import * as edits from 'dynamodb-outbox/template'\nexport default (template) => { ${call} }`
    await writeFile(join(folder, 'linted.mjs'), edit)
    await type(`npx dynamodb-outbox template --edit linted.mjs --out linted/${n}`, folder)
  }
  await type('cfn-lint linted/*/template.json', folder)
}
