import { SSMClient } from '@aws-sdk/client-ssm'
import { clientSettings } from '../src/aws/client-settings.ts'
import { createDynamoClient } from '../src/aws/dynamo-client.ts'
import { createSqsClient } from '../src/aws/sqs-client.ts'
import { required, VARIABLES } from '../src/deployment/settings.ts'
import { createVerifier } from './runtime/create-verifier.ts'

/** Runs every 15 minutes. Checks once a day that each event has reached each handler that owes it. */
export const handler = createVerifier({
  outboxTable: required(process.env, VARIABLES.outboxTable),
  dynamo: createDynamoClient(),
  sqs: createSqsClient(),
  ssm: new SSMClient(clientSettings()),
})
