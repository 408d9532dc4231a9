import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { clientSettings } from '../../../src/aws/client-settings.ts'
import { createSqsClient } from '../../../src/aws/sqs-client.ts'
import { REGION } from './events.ts'

export type Clients = { readonly dynamo: DynamoDBClient; readonly sqs: SQSClient }

/** More than the deployed functions allow: on a busy machine, the engine is slow with a hundred requests at once. */
const REQUEST_MS = 10_000

/** Ours have the settings of the deployed functions. Those of the peers have none, as in their documentation. */
export function createClients(side: 'ours' | 'peer', endpoint: { dynamo: string; sqs: string }): Clients {
  const credentials = { accessKeyId: 'bench', secretAccessKey: 'bench' }
  const dynamo = { region: REGION, credentials, endpoint: endpoint.dynamo }
  const sqs = { ...dynamo, endpoint: endpoint.sqs }
  if (side === 'peer') return { dynamo: new DynamoDBClient(dynamo), sqs: new SQSClient(sqs) }
  return {
    dynamo: new DynamoDBClient({ ...clientSettings(REQUEST_MS), ...dynamo }),
    sqs: createSqsClient({ ...clientSettings(REQUEST_MS), ...sqs }),
  }
}

/** Leads the clients that the package creates itself to these endpoints. Each part has a process of its own. */
export function useInOwnClients(endpoint: { dynamo: string; sqs: string }): void {
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) delete process.env[name]
  Object.assign(process.env, {
    AWS_REGION: REGION,
    AWS_ACCESS_KEY_ID: 'bench',
    AWS_SECRET_ACCESS_KEY: 'bench',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ENDPOINT_URL_DYNAMODB: endpoint.dynamo,
    AWS_ENDPOINT_URL_SQS: endpoint.sqs,
  })
}
