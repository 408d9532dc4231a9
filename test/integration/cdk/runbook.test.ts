import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, resourcesOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { grantedTo, synthesizeRoles } from '../../support/cdk/policies.ts'
import { readPages } from '../../support/project/pages.ts'

const runbook = (await readPages()).get('docs/operate/runbook.md') ?? ''
const [, ...parts] = runbook.split(/^### /m)
const entries = parts.map((entry) => [entry.split('\n', 1)[0] ?? '', entry.replace(/^## .*/ms, '')] as const)

it('docs/operate/runbook.md has one entry for each alarm of the constructs', () => {
  const template = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox', {
      globalTable: true,
      verify: true,
      alarms: { causes: true },
    })
    outbox.addConsumer('Orders', { handler: someFunction(stack), consumerName: 'orders', fifo: false })
  })
  const alarms = Object.keys(resourcesOf(template, 'AWS::CloudWatch::Alarm')).map((id) => id.replace(/^.*Alarms/, ''))
  // A runbook heading is one alarm name, or a comma-separated list of alarm names.
  const titles = entries.flatMap(([title]) => title.split(', '))
  expect(titles.toSorted()).toEqual(alarms.toSorted())
})

it.each(
  runbook
    .split(/^#+ /m)
    .filter((entry) => /\[pause\b/i.test(entry))
    .map((entry) => [entry.split('\n', 1)[0], entry]),
)('the entry "%s" resumes the handler that it pauses', (_, entry) => {
  expect(entry).toMatch(/\[pause\b.*(`resume`|dynamodb-outbox resume )/is)
})

it('only NewDeadRows says that it needs the telemetry of workers', () => {
  const template = synthesise((stack) => {
    new TransactionalOutbox(stack, 'Outbox').addConsumer('Orders', { handler: someFunction(stack) })
  })
  const alarms = Object.entries(resourcesOf(template, 'AWS::CloudWatch::Alarm'))
  const noted = alarms.filter(([, alarm]) => JSON.stringify(alarm).includes('A worker counts only if it publishes'))
  expect(noted.map(([id]) => id)).toEqual(['OutboxAlarmsNewDeadRows'])
})

it.each(entries)('the alarm entry "%s" in docs/operate/runbook.md says which commands to run', (_, entry) => {
  expect(entry).toMatch(/```sh\n(.|\n)*(dynamodb-outbox|aws) [a-z]/)
})

it('grantOperate allows every AWS CLI command in the runbook, except delete-table and update-table', () => {
  const allowed = grantedTo(synthesizeRoles(createApp()), 'Operator').map((permission) => permission.split(' ')[0])
  const actions = Array.from(runbook.matchAll(/\baws ([a-z]+) ([a-z-]+)/g), ([, service, command = '']) =>
    command === 'tail'
      ? 'logs:FilterLogEvents'
      : `${service}:${command.replace(/(?:^|-)(\w)/g, (_, letter: string) => letter.toUpperCase())}`,
  )
  expect(actions).toContain('lambda:GetAccountSettings')
  const missing = new Set(actions.filter((action) => !allowed.includes(action)))
  expect([...missing].sort()).toEqual(['dynamodb:DeleteTable', 'dynamodb:UpdateTable'])
})
