import { SQSClient, type SQSClientConfig } from '@aws-sdk/client-sqs'
import { clientSettings } from './client-settings.ts'

/** `md5: false`: TLS already protects the messages. So the SDK need not spend CPU time on comparing checksums. */
export const createSqsClient = (more: SQSClientConfig = {}): SQSClient =>
  new SQSClient({ ...clientSettings(), md5: false, ...more })
