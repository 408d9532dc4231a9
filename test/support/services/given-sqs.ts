import { CreateQueueCommand, SQSClient } from '@aws-sdk/client-sqs'

/** Another SQS for the contract tests. They use it if `CONTRACT_SQS_URL` is set. */
export const CONTRACT_SQS_URL = process.env['CONTRACT_SQS_URL']

export type GivenSqs = {
  readonly client: SQSClient
  /** Creates a FIFO queue with high throughput, like the deployed one. Returns its URL. Its name is unique. */
  readonly createQueue: () => Promise<string>
}

export function connectGivenSqs(endpoint: string): GivenSqs {
  const client = new SQSClient({
    endpoint,
    region: 'eu-central-1',
    credentials: { accessKeyId: 'test', secretAccessKey: 'test' },
  })
  const run = `${process.pid}-${Date.now().toString(36)}`
  let queues = 0
  const createQueue = async (): Promise<string> => {
    const Attributes = {
      FifoQueue: 'true',
      DeduplicationScope: 'messageGroup',
      FifoThroughputLimit: 'perMessageGroupId',
      VisibilityTimeout: '60',
    }
    const command = new CreateQueueCommand({ QueueName: `contract-${run}-${++queues}.fifo`, Attributes })
    return (await client.send(command)).QueueUrl ?? ''
  }
  return { client, createQueue }
}
