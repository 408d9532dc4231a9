import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { resourcesOf, someFunction, synthesise } from '../../support/cdk.ts'
import { readPages } from '../../support/pages.ts'

const [, ...parts] = ((await readPages()).get('docs/runbook.md') ?? '').split(/^### /m)
const entries = parts.map((entry) => [entry.split('\n', 1)[0] ?? '', entry] as const)

it('docs/runbook.md has one entry for each alarm of the constructs', { timeout: 30_000 }, () => {
  const template = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox', { globalTable: true, alarms: { causes: true } })
    outbox.addConsumer('Orders', { handler: someFunction(stack), consumerName: 'orders' })
  })
  const alarms = Object.keys(resourcesOf(template, 'AWS::CloudWatch::Alarm')).map((id) => id.replace(/^.*Alarms/, ''))
  // A title names one alarm, or several with a comma between them.
  const titles = entries.flatMap(([title]) => title.split(', '))
  expect(titles.toSorted()).toEqual(alarms.toSorted())
})

it.each(entries)('docs/runbook.md says which commands to run: %s', (_, entry) => {
  expect(entry).toMatch(/```sh\n(.|\n)*(dynamodb-outbox|aws) [a-z]/)
})
