import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { IQueue } from 'aws-cdk-lib/aws-sqs'
import { grantSend } from '../grants.ts'
import { ResourceDestination } from './routes.ts'

/**
 * Sends events to a queue. A FIFO queue keeps the order of groups. In a standard queue, a busy group does not delay
 * the others.
 */
export class SqsDestination extends ResourceDestination<IQueue> {
  protected connect(queue: IQueue, sender: IFunction) {
    grantSend(queue, sender)
    return { kind: 'sqs', queueUrl: queue.queueUrl }
  }
}
