import { SQSClient, type SQSClientConfig } from '@aws-sdk/client-sqs'
import { clientSettings } from './client-settings.ts'

/**
 * Creates an SQS client. MD5 checksum validation is turned off to save CPU time, because TLS already protects the
 * messages.
 */
export const createSqsClient = (more: SQSClientConfig = {}): SQSClient =>
  new SQSClient({ ...clientSettings(), md5: false, ...more })
