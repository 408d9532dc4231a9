import { User } from 'aws-cdk-lib/aws-iam'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { OutboxConsumer } from '../../../cdk/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { createApp, resourceOf, resourcesOf, someFunction, synthesise, textOf } from '../../support/cdk.ts'
import { grantedTo, resourceName, synthesizeRoles } from '../../support/policies.ts'
import { playRoles } from './play-roles.ts'

const template = synthesizeRoles(createApp())
let needed: Awaited<ReturnType<typeof playRoles>>

beforeAll(async () => {
  await using aws = await startLocalAws()
  needed = await playRoles(aws)
})
afterAll(() => vi.restoreAllMocks().unstubAllEnvs())

const each = (actions: string, resource: string) => actions.split(' ').map((action) => `${action} on ${resource}`)

/** What Lambda itself does with the role of a function, to read its event sources. */
function polling(name: string): readonly string[] {
  const mappings = Object.values(resourcesOf(template, 'AWS::Lambda::EventSourceMapping'))
  return mappings
    .filter(({ Properties }) => textOf(Properties['FunctionName']) === name)
    .map(({ Properties }) => resourceName(Properties['EventSourceArn']))
    .flatMap((source) =>
      source.endsWith('.StreamArn')
        ? [
            ...each('dynamodb:DescribeStream dynamodb:GetRecords dynamodb:GetShardIterator', source),
            `dynamodb:ListStreams on ${source.replace('.StreamArn', '/stream/*')}`,
          ]
        : each('sqs:DeleteMessage sqs:GetQueueAttributes sqs:ReceiveMessage', source),
    )
}

const logging = (name: string) => each('logs:CreateLogStream logs:PutLogEvents', `${name}Logs`)

/** The commands of the AWS CLI that alarms tell an operator to type. */
function followingAlarms(): readonly string[] {
  const alarms = Object.values(resourcesOf(template, 'AWS::CloudWatch::Alarm'))
  const text = alarms.map(({ Properties }) => textOf(Properties['AlarmDescription'])).join('\n')
  const logGroupOf = (name = '') =>
    textOf(
      Object(resourceOf(template, 'AWS::Lambda::Function', name).Properties['LoggingConfig']).LogGroup ??
        `/aws/lambda/${name}`,
    )
  return Array.from(text.matchAll(/aws (\w+) ([\w-]+) (?=.*?--[\w-]+ (\w+))/g), ([, service, command = '', name]) =>
    command === 'tail'
      ? `logs:FilterLogEvents on ${logGroupOf(name)}`
      : `${service}:${command.replace(/(?:^|-)(\w)/g, (_, letter) => letter.toUpperCase())} on ${name}`,
  )
}

it.each<[string, readonly string[]]>([
  ['Writer', []],
  ['Reader', []],
  ['HandlerServiceRole', polling('Handler')],
  ['OutboxSweeperRole', logging('OutboxSweeper')],
  // Relay and sweeper share their grant on the table, but only the sweeper reads the index.
  [
    'OutboxRelayRole',
    ['dynamodb:Query on OutboxTable/index/pending', ...logging('OutboxRelay'), ...polling('OutboxRelay')],
  ],
  // No alarm names the mappings of the relay's queues, but an operator may read what `doctor --fix` changes.
  [
    'Operator',
    [
      ...followingAlarms(),
      // docs/operate/runbook.md asks for the account's concurrency.
      'lambda:GetAccountSettings on *',
      ...['HandOvers', 'WakeUps'].map((id) => `lambda:GetEventSourceMapping on OutboxRelay${id}Mapping`),
    ],
  ],
])('%s has the permissions for its requests, and no others', (role, besides) => {
  expect(grantedTo(template, role)).toEqual([...new Set([...(needed.get(role) ?? []), ...besides])].sort())
})

it('who receives from an encrypted queue may decrypt, and who sends may also create a data key', () => {
  const withKeys = synthesise((stack) => {
    const queueWith = (key: string) => new Queue(stack, `${key}Queue`, { encryptionMasterKey: new Key(stack, key) })
    const props = { handler: someFunction(stack), queue: queueWith('Live'), deadLetterQueue: queueWith('Dead') }
    new OutboxConsumer(stack, 'Shop', props).grantOperate(new User(stack, 'Operator'))
  })
  const onKeys = (role: string) => grantedTo(withKeys, role).filter((permission) => permission.startsWith('kms:'))
  const decrypt = ['kms:Decrypt on Dead', 'kms:Decrypt on Live']
  expect(onKeys('HandlerServiceRole')).toEqual([...decrypt, 'kms:GenerateDataKey on Dead'])
  expect(onKeys('Operator')).toEqual([...decrypt, 'kms:GenerateDataKey on Live'])
})
