/** A page of the reference that describes entries of the package. */
export type EntryPage = {
  readonly file: string
  readonly title: string
  /** Their names in `tsdown.config.ts`. The first one is the main entry of the page. */
  readonly entries: readonly string[]
  /** The names that most users need, in order, each with what it is for and with its guide. */
  readonly first: readonly (readonly [name: string, purpose: string, guide: string])[]
  /** A page for the other types, if one page would be too long. */
  readonly types?: { readonly file: string; readonly title: string }
}

const WRITE = '[Write events](../guides/write-events.md)'
const HANDLE = '[Handle events](../guides/handle-events.md)'
const DEPLOY = '[Deploy](../guides/deploy.md)'
const EDITS = '[Ready-made edits](../guides/without-cdk.md#ready-made-edits)'
const ROUTES = '[Destinations](../guides/destinations.md)'
const TEST = '[Test your app](../guides/testing.md)'
const OWN = '[Create the resources yourself](own-resources.md)'
const WORKERS = '[Workers](../guides/workers.md)'
const OPERATE = '[Monitor and inspect events](../operate/status.md)'
const DEAD = '[Dead letters](../operate/dead-letters.md)'

/** A type that several entries use stands on the first page that exports it. */
export const ENTRY_PAGES: readonly EntryPage[] = [
  {
    file: 'outbox.md',
    title: 'Write events',
    entries: ['index'],
    first: [
      ['createOutbox', 'creates the outbox', WRITE],
      ['Outbox', '`transact` writes your data and events in one transaction', WRITE],
      ['NewEvent', 'the fields of an event that you write', WRITE],
      ['defineEvent', 'gives a type of event a schema', WRITE],
      ['isOutboxError', 'recognizes an error by its code', '[Errors](errors.md)'],
    ],
  },
  {
    file: 'consumer.md',
    title: 'Handle events',
    entries: ['consumer', 'middy'],
    first: [
      ['createConsumer', 'creates the Lambda function that runs your handlers', HANDLE],
      ['on', 'creates a handler for a type of event', HANDLE],
      ['HandlerContext', '`commit` writes effects exactly once, except in a replay', HANDLE],
      [
        'retryLater',
        'makes an event wait without using up an attempt',
        '[Call external APIs](../guides/external-apis.md)',
      ],
      ['permanentError', 'makes an event a dead letter at once', HANDLE],
    ],
  },
  {
    file: 'cdk.md',
    title: 'Constructs for AWS CDK',
    entries: ['cdk'],
    first: [
      ['TransactionalOutbox', 'deploys the outbox. Then call `addProducer` and `addConsumer`', DEPLOY],
      ['AddConsumerProps', 'the options of `addConsumer`', DEPLOY],
      ['OutboxConsumer', 'deploys a consumer in another stack', '[Cross-stack setups](../guides/several-stacks.md)'],
      ['OutboxRoute', 'sends events to a queue, a topic or an event bus of your own', ROUTES],
    ],
  },
  {
    file: 'template.md',
    title: 'Edits of the template',
    entries: ['template'],
    first: [
      ['alarmTopic', 'sends the alarms to a topic that you already have', EDITS],
      ['encryptionKey', 'encrypts the tables, queues and logs with your KMS key', EDITS],
      ['vpc', 'runs the generated functions in your VPC', EDITS],
    ],
  },
  {
    file: 'relay.md',
    title: 'Relay and destinations',
    entries: ['relay', 'event-bridge', 'event-bridge-v2', 'sns', 'functions'],
    first: [
      ['createRelay', 'sends new events, if you deploy without the constructs or the template', OWN],
      ['createSweeper', 'sends the events that this relay has missed', OWN],
      ['createSqsPublisher', 'a queue as a destination of this relay', OWN],
      ['createPublisher', 'a destination with your own code', ROUTES],
      ['createFunctions', 'adds such a destination to the relay of the construct', ROUTES],
    ],
  },
  {
    file: 'worker.md',
    title: 'Workers',
    entries: ['worker'],
    first: [
      ['runWorker', 'runs your handlers in a process of your own, without a queue', WORKERS],
      ['createClaimer', 'takes events for a loop that you write', WORKERS],
    ],
  },
  {
    file: 'ops.md',
    title: 'Operations',
    entries: ['ops'],
    first: [
      [
        'OutboxSystem',
        'names your tables and queues. It is the first argument of each function',
        '[Run operations from code](commands.md#run-operations-from-code)',
      ],
      ['readStatus', 'says what needs attention', OPERATE],
      ['showEvent', 'says what has happened to one event', OPERATE],
      ['listDeadLetters', 'lists the events that were given up', DEAD],
      ['redrive', 'sends dead letters again', DEAD],
      ['verify', 'checks that each event has reached its handlers', '[Lost events](../operate/lost-events.md)'],
    ],
    types: { file: 'ops-types.md', title: 'Types of operations' },
  },
  {
    file: 'testing.md',
    title: 'Test kit',
    entries: ['testing'],
    first: [
      ['startLocalAws', 'starts DynamoDB and SQS on your machine', TEST],
      ['LocalAws', '`runHandler` tests one handler, and `deliverTo` a whole app', TEST],
      ['waitFor', 'waits until something has happened', TEST],
    ],
  },
]

/** Types that have their place on another page. */
export const ELSEWHERE: Readonly<Record<string, string>> = { ErrorCode: 'errors.md', MetricKey: 'metrics.md' }

/** The name under which users import an entry. */
export const importName = (entry: string): string =>
  entry === 'index' ? 'dynamodb-outbox' : `dynamodb-outbox/${entry}`
