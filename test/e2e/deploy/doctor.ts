import assert from 'node:assert/strict'
import { CloudWatchClient, DeleteAlarmsCommand } from '@aws-sdk/client-cloudwatch'
import {
  GetEventSourceMappingCommand,
  type GetEventSourceMappingCommandOutput,
  GetFunctionConfigurationCommand,
  UpdateEventSourceMappingCommand,
  UpdateFunctionConfigurationCommand,
} from '@aws-sdk/client-lambda'
import { GetQueueAttributesCommand, SetQueueAttributesCommand, SQSClient } from '@aws-sdk/client-sqs'
import type { Finding } from '../../../src/ops/index.ts'
import { TIME_LIMITS } from './clients.ts'
import { enableAtEnd } from './mappings.ts'
import { outbox } from './outbox-command.ts'
import { follow } from './pages.ts'
import { lambda, output, resourceId } from './sample.ts'
import { eventually, untilQueueHasChanged } from './shell.ts'

const sqs = new SQSClient(TIME_LIMITS)

async function doctor(...argv: readonly string[]) {
  const { code, json } = await outbox<{ readonly findings: readonly Finding[] }>('doctor', ...argv)
  return { code, findings: json.findings.map(({ resource, wrong }) => `${resource} ${wrong}`) }
}

export async function findNothing(): Promise<void> {
  await eventually('the first sweep', async () => {
    return !(await doctor()).findings.some((text) => text.endsWith('has never run here'))
  })
  assert.deepEqual(await doctor(), { code: 0, findings: [] })
}

/**
 * Changes settings that doctor can fix, as docs/operate/runbook.md says. The other settings must stay as they are. The time to live stays on: DynamoDB
 * allows one change an hour.
 */
export async function fixDrifts(folder: string): Promise<string> {
  const [relay, shop] = [await output('RelayMapping'), await resourceId('OrdersMapping')]
  const [queue, deadLetterQueue] = [await output('OrdersQueue'), await output('OrdersDeadLetterQueue')]
  const settings = async () => {
    await untilQueueHasChanged()
    return Promise.all([mappingOf(relay), mappingOf(shop), queueOf(queue), queueOf(deadLetterQueue)])
  }
  await changeMapping(relay, { BatchSize: 70 })
  await changeQueue(queue, { DelaySeconds: '1' })
  const before = await settings()

  await using _mapping = enableAtEnd(relay)
  const retries = { MaximumRetryAttempts: -1, BisectBatchOnFunctionError: false }
  await changeMapping(relay, { Enabled: false, FunctionResponseTypes: [], ...retries })
  await changeMapping(shop, { FunctionResponseTypes: [] })
  const { RedrivePolicy } = await queueOf(queue)
  await changeQueue(queue, {
    VisibilityTimeout: '20',
    FifoThroughputLimit: 'perQueue',
    DeduplicationScope: 'queue',
    RedrivePolicy: JSON.stringify({ ...Object(RedrivePolicy), maxReceiveCount: 3 }),
  })
  await changeQueue(deadLetterQueue, { MessageRetentionPeriod: '86400' })
  const drifted = await settings()

  const { code, findings } = await doctor()
  assert.deepEqual([code, findings.length], [1, 9], findings.join('\n'))
  assert.deepEqual(await settings(), drifted, 'without --fix, doctor changes nothing')
  await follow('docs/operate/runbook.md#relaymappingstopped', folder)
  assert.deepEqual(await settings(), before)
  assert.deepEqual(await doctor(), { code: 0, findings: [] })
  return findings.map((text) => `\n    ${text}`).join('')
}

/** The last step before the stack is deleted: nobody repairs this. */
export async function findWhatNeedsDeployment(): Promise<void> {
  const AlarmNames = [await resourceId('OldestPending')]
  await new CloudWatchClient(TIME_LIMITS).send(new DeleteAlarmsCommand({ AlarmNames }))
  const Environment = { Variables: { OUTBOX_TABLE: 'another' } }
  const FunctionName = await output('Relay')
  await lambda.send(new UpdateFunctionConfigurationCommand({ FunctionName, Environment }))
  await eventually('the function to change', async () => {
    return (await lambda.send(new GetFunctionConfigurationCommand({ FunctionName }))).LastUpdateStatus !== 'InProgress'
  })
  const { findings } = await doctor('--fix', '--yes')
  assert.match(
    findings.join('\n'),
    /^relay .* has a different OUTBOX_TABLE .*\nqueue for hand-overs is not set\nqueue for wake-ups is not set\n.*OldestPendingMs .* does not exist$/,
  )
}

const changeMapping = (UUID: string, change: object) =>
  lambda.send(new UpdateEventSourceMappingCommand({ UUID, ...change }))

const changeQueue = (QueueUrl: string, Attributes: Record<string, string>) =>
  sqs.send(new SetQueueAttributesCommand({ QueueUrl, Attributes }))

async function mappingOf(UUID: string): Promise<Record<string, unknown>> {
  let mapping: GetEventSourceMappingCommandOutput | undefined
  await eventually('the mapping to change', async () => {
    mapping = await lambda.send(new GetEventSourceMappingCommand({ UUID }))
    return /^(Enabled|Disabled)$/.test(mapping.State ?? '')
  })
  return lasting({ ...mapping })
}

async function queueOf(QueueUrl: string): Promise<Record<string, unknown>> {
  const { Attributes = {} } = await sqs.send(new GetQueueAttributesCommand({ QueueUrl, AttributeNames: ['All'] }))
  return lasting({ ...Attributes, RedrivePolicy: JSON.parse(Attributes.RedrivePolicy ?? '{}') })
}

/** Without what changes by itself. */
function lasting(settings: object): Record<string, unknown> {
  const changing = /^Approximate|LastModified|LastProcessing|StateTransition|^\$metadata$/
  return Object.fromEntries(Object.entries(settings).filter(([name]) => !changing.test(name)))
}
