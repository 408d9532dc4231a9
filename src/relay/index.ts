export {
  createPublisher,
  type OutgoingMessage,
  type Publisher,
  type PublisherOptions,
  type PublishOutcome,
  type Route,
} from '../destination/destinations.ts'
export { createSqsPublisher, type SqsPublisherOptions } from '../destination/publishers/sqs-publisher.ts'
export type { Attribute, RowImage } from '../table/read-row.ts'
export type { HintQueues } from './hints/hint.ts'
export { createSqsHints, type SqsHintsOptions } from './hints/sqs-hints.ts'
export { createRelay, type Relay } from './relay.ts'
export type { RelayOptions } from './run.ts'
export type { InvocationContext, StreamEvent, StreamRecord, StreamResponse } from './stream-record.ts'
export { createSweeper, type Sweeper, type SweepReport } from './sweep/sweeper.ts'
