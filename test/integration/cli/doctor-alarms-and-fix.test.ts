import { CloudWatchClient } from '@aws-sdk/client-cloudwatch'
import { LambdaClient } from '@aws-sdk/client-lambda'
import { SNSClient } from '@aws-sdk/client-sns'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { fixDeployment } from '../../../src/cli/doctor/fix-deployment.ts'
import { readAlarms, readTopics } from '../../../src/cli/doctor/read-alarms.ts'
import { checkAlarms } from '../../../src/ops/doctor/check-alarms.ts'
import { checkHintMapping } from '../../../src/ops/doctor/check-mappings.ts'
import { resetCommand } from '../../support/command-line.ts'
import { awsError } from '../../support/faults/faults.ts'

beforeEach(resetCommand)

afterEach(() => vi.restoreAllMocks())

const REGION = 'eu-west-1'
const TOPIC = `arn:aws:sns:${REGION}:1:pager`
const policy = (Effect: string, Principal: unknown) =>
  JSON.stringify({ Statement: [{ Effect, Principal, Action: ['SNS:Publish'] }] })

async function findings({ alarm = {}, topic = {}, CompositeAlarms = [] as object[] }) {
  const ours = { AlarmName: 'Dead', MetricName: 'M', Dimensions: [{ Value: 'q' }], AlarmActions: [TOPIC], ...alarm }
  const MetricAlarms = [ours, { AlarmName: 'OfAnotherTeam', Dimensions: [{ Value: 'other' }] }]
  vi.spyOn(CloudWatchClient.prototype, 'send').mockImplementation(async () => ({ MetricAlarms, CompositeAlarms }))
  vi.spyOn(SNSClient.prototype, 'send').mockImplementation(async () => {
    if (topic instanceof Error) throw topic
    return { Attributes: { SubscriptionsConfirmed: '1', Policy: policy('Allow', { AWS: '*' }), ...topic } }
  })
  const alarms = await readAlarms(REGION, ['q'])
  const deployment = { names: {}, consumers: [], alarms, topics: await readTopics(REGION, alarms) }
  return checkAlarms(deployment as never).map(
    ({ resource, wrong, advice }) => `${resource} ${wrong}${advice ? ' (advice)' : ''}`,
  )
}

describe('the alarm checks of `doctor`', () => {
  const silent = { AlarmActions: [] }
  const composite = (AlarmRule: string) => [
    { AlarmName: 'Outer', AlarmRule: 'ALARM(Inner)', AlarmActions: [TOPIC] },
    { AlarmName: 'Inner', AlarmRule },
  ]

  it.each([
    ['an SNS topic with the default policy', {}],
    [
      'an SNS topic whose policy allows CloudWatch',
      { topic: { Policy: policy('Allow', { Service: 'cloudwatch.amazonaws.com' }) } },
    ],
    ['a Lambda action', { alarm: { AlarmActions: ['arn:aws:lambda:eu-west-1:1:function:page'] } }],
    ['a composite alarm', { alarm: silent, CompositeAlarms: composite('ALARM("Dead") OR ALARM(x)') }],
  ])('report no problem for an alarm that notifies through %s', async (_, given) => {
    expect(await findings(given)).toEqual([])
  })

  it.each([
    [
      'an alarm that notifies no one',
      'alarm Dead notifies no one',
      { alarm: silent, CompositeAlarms: composite('ALARM("DeadRows")') },
    ],
    ['an alarm whose actions are disabled', 'actions are disabled', { alarm: { ActionsEnabled: false } }],
    [
      "that an alarm's SNS topic has no confirmed subscription",
      'no confirmed subscription',
      { topic: { SubscriptionsConfirmed: '0' } },
    ],
    [
      "that an alarm's SNS topic does not let CloudWatch publish",
      'does not let CloudWatch publish',
      { topic: { Policy: policy('Deny', '*') } },
    ],
    [
      "that CloudWatch cannot use the KMS key of an alarm's SNS topic",
      'CloudWatch cannot use',
      { topic: { KmsMasterKeyId: 'alias/aws/sns' } },
    ],
    ["that an alarm's SNS topic does not exist", 'does not exist', { topic: awsError('NotFoundException') }],
    [
      "that access to an alarm's SNS topic was denied",
      'could not be checked (AuthorizationErrorException)',
      { topic: awsError('AuthorizationErrorException') },
    ],
  ])('report %s', async (_, text, given) => {
    expect(await findings(given)).toEqual([expect.stringContaining(text)])
  })

  it.each([
    ['only give advice if an SNS topic has no subscription', true, { SubscriptionsConfirmed: '0' }],
    [
      'report a problem, not just advice, if an SNS topic does not let CloudWatch publish',
      false,
      { Policy: policy('Deny', '*') },
    ],
    [
      "report a problem, not just advice, if CloudWatch cannot use an SNS topic's KMS key",
      false,
      { KmsMasterKeyId: 'alias/aws/sns' },
    ],
    ['report a problem, not just advice, if an SNS topic was deleted', false, awsError('NotFoundException')],
  ])('%s', async (_, isAdvice, topic) => {
    expect((await findings({ topic })).map((text) => text.endsWith('(advice)'))).toEqual([isAdvice])
  })
})

it('`doctor --fix` reports "fixed" only after a second check confirms the change', async () => {
  const check = (state: string) =>
    checkHintMapping({} as never, 'mapping', { id: 'm', state, batchSize: 10 } as never, 1, '')
  const send = vi.spyOn(LambdaClient.prototype, 'send').mockRejectedValue(awsError('ResourceInUseException') as never)
  const system = { dynamo: { config: { region: async () => REGION } } } as never
  const fix = async () =>
    (await fixDeployment(system, check('Disabled'), async () => check('Enabled'))).map(({ outcome }) => outcome)
  send.mockResolvedValueOnce({} as never)
  expect(await fix()).toEqual(['fixed', 'unconfirmed'])
  const input = { UUID: 'm', Enabled: true, BatchSize: 1 }
  expect(send.mock.calls).toMatchObject([[{ input }]])
  expect(await fix()).toEqual(['refused', 'refused'])
})
