import { CloudWatchClient, SetAlarmStateCommand } from '@aws-sdk/client-cloudwatch'
import { SNSClient, SubscribeCommand } from '@aws-sdk/client-sns'
import { CreateQueueCommand, DeleteQueueCommand, ReceiveMessageCommand, SQSClient } from '@aws-sdk/client-sqs'
import { TIME_LIMITS } from './clients.ts'
import { PAGER } from './parts.ts'
import { output, resourceId } from './sample.ts'
import { eventually } from './shell.ts'

/** Subscribes a queue to the topic of the sample, and sets off an alarm. The subscription stays, for `doctor`. */
export async function hearAlarm(): Promise<void> {
  const sqs = new SQSClient(TIME_LIMITS)
  const [TopicArn, AlarmName] = [await output('AlarmTopic'), await resourceId('OutboxAlarmsNewDeadRows')]
  const Endpoint = TopicArn.replace(':sns:', ':sqs:').replace(/[^:]+$/, PAGER)
  const allow = {
    Effect: 'Allow',
    Principal: { Service: 'sns.amazonaws.com' },
    Action: 'sqs:SendMessage',
    Resource: Endpoint,
    Condition: { ArnEquals: { 'aws:SourceArn': TopicArn } },
  }
  const Attributes = { Policy: JSON.stringify({ Version: '2012-10-17', Statement: [allow] }) }
  const { QueueUrl } = await sqs.send(new CreateQueueCommand({ QueueName: PAGER, Attributes }))
  try {
    await new SNSClient(TIME_LIMITS).send(new SubscribeCommand({ TopicArn, Protocol: 'sqs', Endpoint }))
    await new CloudWatchClient(TIME_LIMITS).send(
      new SetAlarmStateCommand({ AlarmName, StateValue: 'ALARM', StateReason: 'a drill' }),
    )
    await eventually('the alarm', async () => {
      const { Messages = [] } = await sqs.send(new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages: 10 }))
      return Messages.some(({ Body }) => Body?.includes('a drill'))
    })
  } finally {
    await sqs.send(new DeleteQueueCommand({ QueueUrl }))
  }
}
