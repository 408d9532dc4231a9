import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { SQSClient } from '@aws-sdk/client-sqs'
import type { Clock } from '../../../src/base/clock.ts'
import { createFakeDynamo, type FakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createScheduler, type Scheduler } from '../../model/simulator/scheduler.ts'
import { awsError } from '../../support/faults/faults.ts'
import { commandName } from '../../support/services/fast-client.ts'

export const REGION = 'us-east-1'
const LATENCY_MS = 10

export const FAULTS = ['throttled', 'denied', 'unanswered'] as const
export type Fault = (typeof FAULTS)[number]

/** `isMark` is true for a batch of updates to outbox rows. `draw` is a random number below 1. */
type Request = { readonly action: string; readonly isMark: boolean; readonly draw: number }

/** Selects the requests that a fault hits. */
export type Target = (request: Request) => boolean

/** AWS in virtual time. */
export type World = {
  readonly clock: Clock
  readonly scheduler: Scheduler
  readonly dynamo: DynamoDBClient
  /** Accepts messages, and stores none. */
  readonly sqs: SQSClient
  /** Gives access to the tables without faults, and without being counted. */
  readonly tables: () => FakeDynamo
  /** Replaces the tables with empty ones, so that their items do not count as a leak. */
  readonly emptyTables: () => void
  readonly setFault: (fault: Fault | undefined, target: Target) => void
  /** `finished` counts events. The part that is tested adds to it. */
  readonly counts: { requests: number; faults: number; finished: number }
}

type Input = {
  readonly Entries?: readonly { readonly Id: string }[]
  readonly Statements?: readonly { readonly Statement: string }[]
}
type Answer = (action: string, input: Input) => Promise<object>

export function createWorld(seed: number): World {
  const scheduler = createScheduler(Date.UTC(2026, 0, 31, 12))
  const clock = clockOn(scheduler, seed)
  replaceIntervals(scheduler)
  const counts = { requests: 0, faults: 0, finished: 0 }
  let tables = createFakeDynamo({ clock })
  let faultOf = (_request: Request): Fault | undefined => undefined

  const clientOf = (serviceId: string, answer: Answer): unknown => ({
    config: { serviceId, region: async () => REGION },
    send: async (command: { readonly input: Input }, options?: { readonly abortSignal?: AbortSignal }) => {
      const action = commandName(command)
      const isMark = command.input.Statements?.[0]?.Statement.includes(`"${tables.outboxTable}"`) === true
      const fault = faultOf({ action, isMark, draw: clock.random() })
      counts.requests += 1
      if (fault !== undefined) counts.faults += 1
      await clock.sleep(fault === 'unanswered' ? Number.POSITIVE_INFINITY : LATENCY_MS, options?.abortSignal)
      if (fault === undefined) return answer(action, command.input)
      const name = fault === 'throttled' ? 'ThrottlingException' : 'AccessDeniedException'
      throw awsError(name, { $metadata: { httpStatusCode: 400, attempts: 1 } })
    },
  })
  return {
    clock,
    scheduler,
    counts,
    dynamo: clientOf('DynamoDB', (action, input) => tables.execute(action, input)) as DynamoDBClient,
    sqs: clientOf('SQS', async (_, { Entries = [] }) => ({
      Successful: Entries.map(({ Id }) => ({ Id })),
    })) as SQSClient,
    tables: () => tables,
    emptyTables: () => {
      tables = createFakeDynamo({ clock })
    },
    setFault: (fault, target) => {
      faultOf = (request) => (target(request) ? fault : undefined)
    },
  }
}

function clockOn(scheduler: Scheduler, seed: number): Clock {
  let state = seed
  let ids = 0
  /** Keeps endless sleeps in memory until they are aborted, as an open socket keeps its request. */
  const sleeping = new Set<() => void>()
  return {
    now: scheduler.now,
    id: () => `00000000-0000-4000-8000-${(++ids).toString(16).padStart(12, '0')}`,
    random: () => {
      state = (state * 48_271) % 2_147_483_647
      return state / 2_147_483_647
    },
    sleep: (ms, signal) =>
      new Promise((resolve, reject) => {
        if (signal?.aborted) return reject(signal.reason)
        const end = (): void => {
          cancel?.()
          sleeping.delete(end)
          signal?.removeEventListener('abort', end)
          if (signal?.aborted) reject(signal.reason)
          else resolve()
        }
        const cancel = Number.isFinite(ms) ? scheduler.in(Math.ceil(ms), end) : undefined
        sleeping.add(end)
        signal?.addEventListener('abort', end)
      }),
  }
}

/** The timeout of a request uses `setInterval` instead of the clock. This moves it into virtual time. */
function replaceIntervals(scheduler: Scheduler): void {
  type Interval = { cancel: () => void; readonly unref: () => void }
  Object.assign(globalThis, {
    setInterval: (tick: () => void, ms: number): Interval => {
      const repeat = (): void => {
        interval.cancel = scheduler.in(ms, repeat)
        tick()
      }
      const interval: Interval = { cancel: scheduler.in(ms, repeat), unref: () => {} }
      return interval
    },
    clearInterval: (interval: Interval): void => interval.cancel(),
  })
}
