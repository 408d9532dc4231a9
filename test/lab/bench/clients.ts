import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { REGION } from './events.ts'

export type Clients = { readonly dynamo: DynamoDBClient; readonly sqs: SQSClient }

/**
 * The same settings as in the functions of this package (`clientSettings()`), but with more time for a request. On a
 * busy machine, the engine may need more than 2 s for a hundred requests at once.
 */
const OURS = {
  maxAttempts: 2,
  requestHandler: { connectionTimeout: 1000, requestTimeout: 10_000, throwOnRequestTimeout: true },
}

/** The clients of the peers have no settings, as in their documentation. */
export function createClients(side: 'ours' | 'peer', endpoint: { dynamo: string; sqs: string }): Clients {
  const credentials = { accessKeyId: 'bench', secretAccessKey: 'bench' }
  const common = { region: REGION, credentials, ...(side === 'ours' ? OURS : {}) }
  return {
    dynamo: new DynamoDBClient({ ...common, endpoint: endpoint.dynamo }),
    sqs: new SQSClient({ ...common, endpoint: endpoint.sqs, ...(side === 'ours' ? { md5: false } : {}) }),
  }
}
