import { DeleteItemCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { onTestFinished } from 'vitest'
import { type Handler, type HandlerOptions, on, permanentError } from '../../../src/consumer/index.ts'
import { type OutboxSystem, readStatus, type VerifyOptions, verify } from '../../../src/ops/index.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { HOUR } from '../durations.ts'
import { type ThroughOptions, through } from '../faults/through.ts'
import { startDynamo } from '../services/dynamo.ts'
import { type Service, startSystem } from './system.ts'

/** Just over the default of `afterSeconds`. */
export const LATER = 6 * HOUR + 60_000
export const ANN = { by: 'ann', reason: 'the queue was purged' }

/** Handlers whose runs are recorded as `<handler> <key>`. They fail while that text is in `retrying` or `refusing`. */
export function createRecorder() {
  const runs: string[] = []
  const [retrying, refusing] = [new Set<string>(), new Set<string>()]
  const handler = (name: string, type = 'order.placed', options: HandlerOptions = {}): Handler => {
    const handle = ({ key }: { readonly key?: string }): void => {
      if (refusing.has(`${name} ${key}`)) throw permanentError('refused')
      if (retrying.has(`${name} ${key}`)) throw new Error('down')
      runs.push(`${name} ${key}`)
    }
    return on(type, name, handle, { maxAttempts: 100, backoff: { firstSeconds: 4 * 3600 }, ...options })
  }
  return { runs, retrying, refusing, handler }
}

/** A system to lose events in. */
export async function startLossySystem(services: Record<string, Service>, { fifo = true, relay = {} } = {}) {
  const { client, stop } = await startDynamo()
  onTestFinished(stop)
  const world = await startSystem(client, services, { fifo, relay })
  onTestFinished(world.stop)
  const check = (more: VerifyOptions = {}, system: OutboxSystem = world.system) =>
    verify(system, { onEstimate: () => true, ...more })
  return {
    ...world,
    check,
    /** Writes an event, and purges the first queue before its consumer has got it. */
    lose: async (event: Parameters<typeof world.write>[0]): Promise<string> => {
      const id = await world.write(event)
      await world.relayPending()
      world.queue.purge()
      return id
    },
    /** Writes an event, and lets the consumers run. */
    deliver: async (event: Parameters<typeof world.write>[0]): Promise<string> => {
      const id = await world.write(event)
      await world.run()
      return id
    },
    /** Deletes the outbox row of an event, as DynamoDB does when it has expired. */
    expire: async (id: string): Promise<void> => {
      const TableName = world.system.outboxTable
      for (const { pk, sk, id: own } of await world.scan(TableName))
        if (own?.S === id && pk && sk) await client.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
    },
    /** A client that calls `before` with the name of each request. Its fault is to throw, or to return a promise. */
    dynamoWith: (before: (name: string) => unknown, options?: ThroughOptions): DynamoDBClient =>
      through(
        client,
        ({ name }, send) => {
          const delay = before(name)
          return delay instanceof Promise ? delay.then(() => send()) : send()
        },
        options,
      ),
    release: (version: Partial<Service>): void => {
      world.deployRoutes(version)
      world.deploy(version)
    },
  }
}

/** The consumer `shop` with the handler `pay`, which has run once, and the verifier. */
export async function startSystemWithVerifier() {
  const recorder = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [recorder.handler('pay')] } })
  await world.deliver({ key: 'first' })
  const queueUrls = [world.queue.url]
  return {
    ...world,
    ...recorder,
    /** One invocation, which has `ms` for its work. */
    invoke: (change: Partial<OutboxSystem> = {}, ms = 540_000) =>
      runVerifier({ ...world.system, ...change }, { until: world.clock.now() + ms, queueUrls }),
    status: async () => {
      const { concerns, ...status } = await readStatus(world.system)
      return { ...status, concerns: concerns.filter(({ kind }) => kind !== 'no-sweeper') }
    },
  }
}
