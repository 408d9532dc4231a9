import { User } from 'aws-cdk-lib/aws-iam'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { ACTIONS } from '../../../cdk/grants.ts'
import { OutboxConsumer } from '../../../cdk/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { createApp, resourceOf, resourcesOf, someFunction, synthesise, textOf } from '../../support/cdk/cdk.ts'
import { grantedTo, resourceName, synthesizeRoles } from '../../support/cdk/policies.ts'
import { readSection } from '../../support/project/pages.ts'
import { allows, PERMISSIONS_PAGE, type Row, readRows } from './documented-roles.ts'
import { playRoles } from './play-roles.ts'

const template = synthesizeRoles(createApp())
let needed: Awaited<ReturnType<typeof playRoles>>

beforeAll(async () => {
  await using aws = await startLocalAws()
  needed = await playRoles(aws)
})
afterAll(() => vi.restoreAllMocks().unstubAllEnvs())

const each = (actions: string, resource: string) => actions.split(' ').map((action) => `${action} on ${resource}`)

/** Returns the permissions that Lambda needs in a function's role to poll that function's event sources. */
function polling(name: string): readonly string[] {
  const mappings = Object.values(resourcesOf(template, 'AWS::Lambda::EventSourceMapping'))
  return mappings
    .filter(({ Properties }) => textOf(Properties['FunctionName']) === name)
    .map(({ Properties }) => resourceName(Properties['EventSourceArn']))
    .flatMap((source) =>
      source.endsWith('.StreamArn')
        ? each(
            'dynamodb:DescribeStream dynamodb:GetRecords dynamodb:GetShardIterator dynamodb:ListStreams',
            source.replace('.StreamArn', '/stream/*'),
          )
        : each('sqs:DeleteMessage sqs:GetQueueAttributes sqs:ReceiveMessage', source),
    )
}

const logging = (name: string) => each('logs:CreateLogStream logs:PutLogEvents', `${name}Logs`)

/** Returns the permissions needed to run the AWS CLI commands that the alarm descriptions suggest. */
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

it.each<[string, string, readonly string[]]>([
  ['a producer', 'Writer', []],
  ['a `grantRead` user', 'Reader', []],
  ['a consumer', 'HandlerServiceRole', polling('Handler')],
  ['the sweeper', 'OutboxSweeperRole', logging('OutboxSweeper')],
  // The relay never queries the index. It has this permission because it shares its table grant with the sweeper.
  [
    'the relay',
    'OutboxRelayRole',
    ['dynamodb:Query on OutboxTable/index/pending', ...logging('OutboxRelay'), ...polling('OutboxRelay')],
  ],
  // The operator may also read the event source mappings of the relay's queues. No alarm suggests that command, but
  // `doctor --fix` changes those mappings.
  [
    'an operator',
    'Operator',
    [
      ...followingAlarms(),
      // docs/operate/runbook.md tells the operator to check the account's Lambda concurrency limit.
      'lambda:GetAccountSettings on *',
      ...['HandOvers', 'WakeUps'].map((id) => `lambda:GetEventSourceMapping on OutboxRelay${id}Mapping`),
    ],
  ],
])('%s is granted only the IAM actions that its code uses, apart from known exceptions', (_, role, besides) => {
  expect(grantedTo(template, role)).toEqual([...new Set([...(needed.get(role) ?? []), ...besides])].sort())
})

it('only senders to an encrypted queue are granted kms:GenerateDataKey', () => {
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

describe(PERMISSIONS_PAGE, () => {
  const FUNCTIONS = 'functions-and-workers'
  const OPERATORS = 'operators-and-scripts'
  const deniedTo = (role: string, rows: readonly Row[]): string[] =>
    [...(needed.get(role) ?? ['nothing was played'])].filter((permission) => !allows(rows, permission))

  it.each<[string, string, RegExp]>([
    ['Writer', FUNCTIONS, /^producer/],
    ['OutboxRelayRole', FUNCTIONS, /^relay and sweeper/],
    ['OutboxSweeperRole', FUNCTIONS, /^relay and sweeper/],
    ['Verifier', FUNCTIONS, /^\[verifier/],
    ['HandlerServiceRole', FUNCTIONS, /^consumer/],
    ['Worker', FUNCTIONS, /^worker/],
    ['WritingWorker', FUNCTIONS, /^worker/],
    ['Reader', OPERATORS, /^read-only/],
    ['Operator', OPERATORS, /^read-only|^`(?!createTables)/],
  ])('allows each request of %s', async (role, section, name) => {
    const rows = (await readRows(section)).filter((row) => name.test(row.role))
    expect(deniedTo(role, rows)).toEqual([])
  })

  it("gives a worker the producer's actions only if its handlers write events", async () => {
    const rows = (await readRows(FUNCTIONS)).filter(
      ({ role, actions }) => role === 'worker' && !/if its handlers/.test(actions),
    )
    expect(deniedTo('Worker', rows)).toEqual([])
    expect(deniedTo('WritingWorker', rows)).toContain('dynamodb:PutItem on OutboxTable')
    expect(await readSection('docs/guides/workers.md#start-a-worker')).toContain(`permissions.md#${FUNCTIONS}`)
  })

  it.each<[string, readonly string[]]>([
    ['a table', ['kms:Decrypt']],
    ['receives from a queue', ACTIONS.receiveKey],
    ['sends to a queue or topic', ACTIONS.sendKey],
  ])('names the actions on a customer managed key for %s', async (use, actions) => {
    const row = (await readRows('customer-managed-kms-keys')).find(({ role }) => role.includes(use))
    expect(row?.actions.match(/kms:\w+/g)?.sort()).toEqual(actions)
  })
})
