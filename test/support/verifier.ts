import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { type OutboxSystem, readStatus } from '../../src/ops/index.ts'
import { runVerifier } from '../../src/ops/verify/verifier.ts'
import { createRecorder, openVerified } from './verified.ts'

export type Request = { readonly name: string; readonly input: Readonly<Record<string, unknown>> }

/** A client whose requests go through `around`. */
export function through(
  client: DynamoDBClient,
  around: (request: Request, send: (change?: object) => Promise<unknown>) => Promise<unknown>,
): DynamoDBClient {
  const send = (command: { readonly input: Request['input'] }): Promise<unknown> =>
    around({ name: command.constructor.name.replace('Command', ''), input: command.input }, (change) => {
      Object.assign(command.input, change)
      return client.send(command as never)
    })
  return { send, config: client.config } as unknown as DynamoDBClient
}

/** The consumer `shop` with the handler `pay`, which has run once, and the verifier. */
export async function openWatched() {
  const recorder = createRecorder()
  const world = await openVerified({ shop: { handlers: [recorder.handler('pay')] } })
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
