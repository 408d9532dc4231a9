import type {
  ConsumerFacts,
  Deployment,
  MappingFacts,
  QueueFacts,
  TableFacts,
} from '../../src/ops/doctor/deployment.ts'
import { LEDGER_TABLE } from '../../src/table/definition.ts'
import { streamFilters } from '../../src/table/stream-filters.ts'

/* A deployment in which `doctor` finds nothing, and its parts. */

export const NOW = Date.UTC(2026, 11, 1)
export const STREAM = 'arn:aws:dynamodb:eu-west-1:1:table/orders/stream/2026-11-01T00:00:00.000'
export const relayFilter = (region: string) =>
  streamFilters({ regions: [region], wakeUps: false, globalTable: false })[0]
export const arnOf = (name: string) => `arn:aws:sqs:eu-west-1:1:${name}`
export const urlOf = (name: string) => `https://sqs.eu-west-1.amazonaws.com/1/${name}`

export const table = (name: string, more: Partial<TableFacts> = {}): TableFacts => ({
  name,
  keys: ['pk:S', 'sk:S'],
  timeToLive: 'expires',
  streamArn: undefined,
  streamView: undefined,
  indexes: [],
  stronglyConsistentReplicas: false,
  ...more,
})
export const fn = (name: string, environment: Record<string, string> = {}) => ({
  name,
  arn: `arn:aws:lambda:eu-west-1:1:function:${name}`,
  runtime: 'nodejs26.x',
  timeoutSeconds: 30,
  sharesProcess: false,
  environment,
})
export const mapping = (more: Partial<MappingFacts> = {}): MappingFacts => ({
  id: 'uuid-1',
  sourceArn: STREAM,
  state: 'Enabled',
  startingPosition: 'TRIM_HORIZON',
  reportsFailures: true,
  bisects: true,
  retries: 10,
  maxAgeSeconds: 82_800,
  filters: [JSON.stringify(relayFilter('eu-west-1'))],
  ...more,
})
export const queue = (name: string, more: Partial<QueueFacts> = {}): QueueFacts => ({
  url: urlOf(name),
  arn: arnOf(name),
  fifo: true,
  deduplicationScope: 'messageGroup',
  throughputLimit: 'perMessageGroupId',
  visibilitySeconds: 1800,
  retentionSeconds: 1_209_600,
  redrive: undefined,
  ...more,
})
export const INDEX = { name: 'pending', keys: ['shard:S', 'due:N'], includes: ['id', 'created', 'type'] }
export const OPEN = { name: 'open', keys: ['openShard:S', 'openKey:S'], includes: LEDGER_TABLE.index?.include ?? [] }
export const redrive = { targetArn: arnOf('shop-dead.fifo'), maxReceiveCount: 1000 }
const names = { name: 'Shop/Outbox', outboxTable: 'orders', relay: 'relay', sweeper: 'sweeper', consumers: [] }

export const shop: ConsumerFacts = {
  name: 'shop',
  handlerName: 'shop-handlers',
  queueUrl: urlOf('shop.fifo'),
  deadLetterQueueUrl: urlOf('shop-dead.fifo'),
  ledgerName: 'ledger',
  queue: queue('shop.fifo', { redrive }),
  deadLetterQueue: queue('shop-dead.fifo'),
  handler: fn('shop-handlers', { LEDGER_TABLE: 'ledger', QUEUE_URL: urlOf('shop.fifo') }),
  ledger: table('ledger', { indexes: [OPEN] }),
  mappings: [mapping({ id: 'uuid-2', sourceArn: arnOf('shop.fifo'), startingPosition: undefined, filters: [] })],
}

export const alarm = (metric: string, of: string) => ({ name: metric, metric, of: [of] })

export const sound: Deployment = {
  now: NOW,
  region: 'eu-west-1',
  names,
  outboxTable: table('orders', {
    streamArn: STREAM,
    streamView: 'NEW_IMAGE',
    indexes: [INDEX],
  }),
  relay: fn('relay', { OUTBOX_TABLE: 'orders' }),
  sweeper: fn('sweeper', { OUTBOX_TABLE: 'orders' }),
  relayMappings: [mapping()],
  sweptAt: NOW - 40_000,
  consumers: [shop],
  alarms: [
    alarm('OldestPendingMs', 'orders'),
    alarm('DeadRows', 'orders'),
    alarm('PendingRows', 'orders'),
    alarm('ApproximateNumberOfMessagesVisible', 'shop-dead.fifo'),
    alarm('ApproximateAgeOfOldestMessage', 'shop.fifo'),
    alarm('ApproximateNumberOfMessagesNotVisible', 'shop.fifo'),
  ],
}
