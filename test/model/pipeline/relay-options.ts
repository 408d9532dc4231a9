import type { Publisher } from '../../../src/destination/destinations.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import type { RelayOptions } from '../../../src/relay/run.ts'
import { hintsOf } from '../simulator/hints.ts'
import type { Process } from '../simulator/process.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { CONSUMERS, ROUTES } from './plan.ts'
import type { World } from './world.ts'

/** Returns the options for a relay or sweeper that runs in this process. */
export function relayOptions(world: World, process: Process): RelayOptions {
  const client = world.sqs.clientFor(process)
  const publishers = new Map<string, Publisher>(
    CONSUMERS.map(({ queue }) => [queue, createSqsPublisher({ client, queueUrl: world.queue(queue).url })]),
  )
  const routes = Object.entries(ROUTES).map(([type, queues]) => ({
    type,
    to: queues.flatMap((queue) => publishers.get(queue) ?? []),
  }))
  return {
    client: world.dynamo.clientFor(process),
    tableName: 'outbox',
    routes,
    hints: hintsOf(world, world.plan.hints ?? 'none', process),
    region: REGION,
    clock: process.clock,
    logger: silent,
  }
}
