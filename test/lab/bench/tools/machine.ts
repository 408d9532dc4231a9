import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { type Clock, systemClock } from '../../../../src/base/clock.ts'
import { inMemory } from '../../../../src/testing/fake-client.ts'
import { createScheduler } from '../../../model/simulator/scheduler.ts'

export type Answer = (action: string, input: object) => Promise<object>
export type Services = Readonly<Record<'dynamodb' | 'sqs', Answer>>
export type Clients = { readonly dynamo: DynamoDBClient; readonly sqs: SQSClient; readonly clock: Clock }
export type Timed<Result> = { readonly result: Result; readonly seconds: number; readonly requests: number }

const LATENCY_MS: Readonly<Record<string, number>> = { Scan: 60, BatchGetItem: 10, SendMessageBatch: 12 }
const OTHER_LATENCY_MS = 5
/** The clients here have no connection, so this CPU time of a request is assumed. */
const HTTPS_MS = 0.2

function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

/**
 * Runs `work` with the real SDK in virtual time, from `start` on. A request takes its assumed latency. The code takes
 * the CPU time that this process needs for it, divided by its share of a `core`. The services' CPU time does not count.
 */
export async function runTimed<Result>(
  { start, core, services }: { readonly start: number; readonly core: number; readonly services: Services },
  work: (clients: Clients) => Promise<Result>,
): Promise<Timed<Result>> {
  const scheduler = createScheduler(start)
  let busyUntil = start
  let counted = cpuMs()
  let isServing = false
  let requests = 0

  /** Adds the CPU time since the last call, and returns the virtual time at which the core has done that work. */
  const chargeCpu = (assumedMs = 0): number => {
    const used = cpuMs() - counted
    counted += used
    if (!isServing) busyUntil = Math.max(busyUntil, scheduler.now()) + (used + assumedMs) / core
    return busyUntil
  }

  const clock: Clock = {
    ...systemClock,
    now: () => Math.floor(Math.max(busyUntil, scheduler.now())),
    sleep: (ms, signal) =>
      new Promise((resolve, reject) => {
        signal?.throwIfAborted()
        const abort = (): void => reject(signal?.reason)
        signal?.addEventListener('abort', abort, { once: true })
        scheduler.at(chargeCpu() + ms, () => {
          signal?.removeEventListener('abort', abort)
          resolve()
        })
      }),
  }

  /** A service answers in a step of its own, so that its CPU time can be told apart. */
  const settingsOf = (service: keyof Services) => {
    const { signer: _, requestHandler, ...settings } = inMemory(service, services[service])
    const handle: typeof requestHandler.handle = (request) =>
      new Promise((resolve, reject) => {
        requests += 1
        const latency = LATENCY_MS[request.headers['x-amz-target']?.split('.')[1] ?? ''] ?? OTHER_LATENCY_MS
        scheduler.at(chargeCpu(HTTPS_MS), () => {
          isServing = true
          requestHandler.handle(request).then((response) => scheduler.in(latency, () => resolve(response)), reject)
        })
      })
    return { ...settings, requestHandler: { ...requestHandler, handle } }
  }

  let isOver = false
  const running = work({
    dynamo: new DynamoDBClient(settingsOf('dynamodb')),
    sqs: new SQSClient(settingsOf('sqs')),
    clock,
  })
  void Promise.allSettled([running]).then(() => (isOver = true))
  await scheduler.run(() => {
    chargeCpu()
    isServing = false
    return isOver
  })
  if (!isOver) throw new Error('the command waits for something that is not simulated')
  return { result: await running, seconds: (chargeCpu() - start) / 1000, requests }
}
