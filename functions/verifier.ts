import { SSMClient } from '@aws-sdk/client-ssm'
import { clientSettings } from '../src/aws/client-settings.ts'
import { createDynamoClient } from '../src/aws/dynamo-client.ts'
import { createSqsClient } from '../src/aws/sqs-client.ts'
import { requiredVariable, VARIABLES } from '../src/deployment/settings.ts'
import { createVerifier } from './runtime/create-verifier.ts'

/**
 * The verifier's Lambda handler. Once a day, it checks that every event has reached all handlers that should have
 * received it. It is invoked every 15 minutes, so that a long check can span several invocations.
 */
export const handler = createVerifier({
  outboxTable: requiredVariable(process.env, VARIABLES.outboxTable),
  dynamo: createDynamoClient(),
  sqs: createSqsClient(),
  ssm: new SSMClient(clientSettings()),
})
