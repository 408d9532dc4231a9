import { createConsumer, createLedger, createSqsQueue, on, retryLater } from '../../../../src/consumer/index.ts'
import { encodeBody } from '../../../../src/event/codec.ts'
import { pause, resume } from '../../../../src/ops/index.ts'
import { LEDGER_TABLE } from '../../../../src/table/definition.ts'
import type { StoredMessage } from '../../../../src/testing/sqs/queue-state.ts'
import { createProcess } from '../../../model/simulator/process.ts'
import { sqsRecord } from '../../../model/simulator/sqs-record.ts'
import { networkError } from '../../../support/faults/faults.ts'
import { SOURCE, TYPE } from '../events.ts'
import { silent } from '../steps.ts'
import { createCloud } from './cloud.ts'

const CALL_MS = 50
/** How often the mapping asks the queue. Asking at each change would take most of the CPU time. */
const POLL_MS = 100
/** The mapping begins with five invocations at once, and adds five in each second in which all are busy. */
const CONCURRENCY = 5
const BATCH_SIZE = 10
const LONGEST_MS = 24 * 3_600_000

export type Limited = {
  /** What the provider allows to each tenant. It refuses further calls. */
  readonly limit: { readonly runs: number; readonly perSeconds: number }
  /** The handler has no `rateLimit`. With or without, it throws `retryLater()` if the provider refuses. */
  readonly withoutOption?: boolean
  /** Of the function. Default: 30. */
  readonly timeoutSeconds?: number
  /** The share of invocations that are killed, and that of answers that are lost. */
  readonly faults?: { readonly kills: number; readonly lostAnswers: number }
  /** The ledger answers one request at a time, each after so many ms, and the mapping begins with 50 invocations. */
  readonly slowLedgerMs?: number
  readonly seed?: string
}

export type Call = { readonly at: number; readonly tenant: string; readonly isAccepted: boolean }
export type LimitedConsumer = ReturnType<typeof createLimitedConsumer>

/** Plays a scenario in virtual time, until it has returned and the queue is empty. */
export async function simulateLimited(
  setup: Limited,
  scenario: (system: LimitedConsumer) => unknown,
): Promise<LimitedConsumer> {
  const system = createLimitedConsumer(setup)
  const { scheduler } = system
  let isPlayed = false
  scheduler.in(0, async () => {
    await scenario(system)
    isPlayed = true
  })
  await scheduler.run(() => isPlayed && system.isDone(), scheduler.now() + LONGEST_MS)
  if (!system.isDone()) throw new Error('the provider did not get every event')
  return system
}

/** A consumer in processes that can die, whose handler calls a provider with a quota. No relay runs. */
function createLimitedConsumer({ limit, withoutOption, timeoutSeconds = 30, faults, slowLedgerMs, seed }: Limited) {
  const queues = ['mail.fifo', 'dead.fifo'].map((name) => ({ name, visibilitySeconds: 6 * timeoutSeconds }))
  const cloud = createCloud({ queues }, undefined, seed)
  const { scheduler, clock, tables, usage } = cloud
  const queue = cloud.queue('mail.fifo')
  const urls = { queueUrl: queue.url, deadLetterQueueUrl: cloud.queue('dead.fifo').url }
  const counts = { events: 0, receives: 0 }
  const calls: Call[] = []
  const served = new Set<string>()
  const accepted = new Map<string, number[]>()
  let isLedgerDown = false
  let providerBackAt = 0
  tables.table(tables.ledgerTable).onChange(({ before, after }) => {
    usage.writeUnits += indexUnits(before, after)
  })

  const callProvider = (id: string, tenant: string): boolean => {
    const at = scheduler.now()
    const earlier = accepted.get(tenant) ?? []
    const isAccepted = at >= providerBackAt && at - (earlier.at(-limit.runs) ?? 0) >= limit.perSeconds * 1000
    calls.push({ at, tenant, isAccepted })
    if (!isAccepted) return false
    earlier.push(at)
    accepted.set(tenant, earlier)
    served.add(id)
    return true
  }

  let busyUntil = 0
  const waitInLine = (ms: number): Promise<void> => {
    busyUntil = Math.max(busyUntil, clock.now()) + ms
    return clock.sleep(busyUntil - clock.now())
  }

  let born = 0
  const startProcess = () => {
    const ignore = (): void => {}
    const options = { scheduler, skew: 0, random: clock.random, tell: ignore, stops: ignore }
    const process = createProcess({ ...options, role: 'consumer', name: `consumer ${++born}` })
    const ifAlive = (): Promise<void> => new Promise((resolve) => process.resume(resolve))
    const faulty = <Client extends { send: (command: never) => Promise<unknown> }>(
      real: Client,
      isDown = () => false,
    ) => {
      const send = async (command: never): Promise<unknown> => {
        await ifAlive()
        const isRefused = isDown()
        const answer = await (isRefused ? clock.sleep(10) : real.send(command)).finally(ifAlive)
        if (isRefused || clock.random() < (faults?.lostAnswers ?? 0)) throw networkError()
        return answer
      }
      return Object.assign(Object.create(real), { send }) as Client
    }
    const { sqs } = cloud.clients()
    const { dynamo } = cloud.clients(slowLedgerMs === undefined ? undefined : () => waitInLine(slowLedgerMs))
    const handler = on(
      TYPE,
      'send',
      async ({ id, data }) => {
        const isAccepted = callProvider(id, String(data))
        await process.clock.sleep(CALL_MS)
        if (!isAccepted) throw retryLater()
      },
      withoutOption ? {} : { rateLimit: { ...limit, key: ({ data }) => String(data) } },
    )
    const client = faulty(dynamo, () => isLedgerDown)
    const consumer = createConsumer({
      name: 'mail',
      handlers: [handler],
      queue: createSqsQueue({ client: faulty(sqs), ...urls }),
      ledger: createLedger({ client, tableName: tables.ledgerTable, clock: process.clock }),
      clock: process.clock,
      logger: silent,
    })
    return { process, consumer }
  }

  const idle: ReturnType<typeof startProcess>[] = []
  const mapping = { running: 0, most: slowLedgerMs === undefined ? CONCURRENCY : 50 }
  const invoke = async (messages: readonly StoredMessage[]): Promise<void> => {
    const Records = messages.map((message) => sqsRecord(message, queue.arn))
    mapping.running += 1
    counts.receives += Records.length
    await cloud.askQueue(queue)
    const instance = idle.pop() ?? startProcess()
    const end = scheduler.now() + timeoutSeconds * 1000
    const killed = Promise.withResolvers<undefined>()
    // At a random moment of the time for which a process may wait for a slot.
    const killAt = clock.random() < (faults?.kills ?? 0) ? scheduler.now() + 2000 * clock.random() ** 3 : undefined
    const cancel = scheduler.at(killAt ?? end, () => killed.resolve(undefined))
    const context = { getRemainingTimeInMillis: () => end - scheduler.now() }
    const answer = await Promise.race([instance.consumer({ Records }, context), killed.promise])
    cancel()
    if (answer === undefined || killAt !== undefined) instance.process.kill('killed')
    else {
      idle.push(instance)
      const kept = new Set(answer.batchItemFailures.map(({ itemIdentifier }) => itemIdentifier))
      await cloud.askQueue(queue)
      for (const { messageId, receiptHandle } of Records) if (!kept.has(messageId)) queue.delete(receiptHandle)
    }
    mapping.running -= 1
  }
  const poll = (): void => {
    while (mapping.running + 1 <= mapping.most) {
      const messages = queue.receive(BATCH_SIZE)
      if (messages.length > 0) void invoke(messages)
      if (messages.length < BATCH_SIZE) break
    }
    if (mapping.running + 1 > mapping.most) mapping.most += (CONCURRENCY * POLL_MS) / 1000
    scheduler.in(POLL_MS, poll)
  }
  scheduler.in(0, poll)

  const consumers = [{ name: 'mail', ledgerTable: tables.ledgerTable, ...urls }]
  const operated = { ...cloud.clients(), outboxTable: tables.outboxTable, consumers, clock }
  return {
    scheduler,
    clock,
    usage,
    counts,
    calls,
    operated,
    isDone: (): boolean => served.size === counts.events && mapping.running === 0,
    send: (tenant = 'one', group?: string): void => {
      const id = clock.id()
      const time = new Date(clock.now()).toISOString()
      const names = { id, source: SOURCE, type: TYPE, time, headers: {} }
      const MessageBody = encodeBody({ ...names, dataText: JSON.stringify(tenant) })
      queue.accept({ MessageBody, MessageGroupId: group ?? id, MessageDeduplicationId: id })
      counts.events += 1
    },
    pauseFor: async (ms: number): Promise<void> => {
      await pause(operated, { name: 'mail/send', by: 'bench' })
      await clock.sleep(ms)
      await resume(operated, { name: 'mail/send' })
    },
    providerDownFor: (ms: number): void => {
      providerBackAt = scheduler.now() + ms
    },
    ledgerDownFor: async (ms: number): Promise<void> => {
      isLedgerDown = true
      await clock.sleep(ms)
      isLedgerDown = false
    },
  }
}

type Row = Readonly<Record<string, unknown>> | undefined

/** An entry of the ledger's index costs a unit when it is written, changed or removed. */
function indexUnits(before: Row, after: Row): number {
  const { partitionKey, sortKey, include = [] } = LEDGER_TABLE.index ?? {}
  const keys = [partitionKey?.name ?? '', sortKey?.name ?? '']
  const differs = (name: string): boolean => JSON.stringify(before?.[name]) !== JSON.stringify(after?.[name])
  const entries = [before, after].filter((row) => keys.every((name) => row?.[name] !== undefined)).length
  return entries === 2 && !keys.some(differs) ? Number(include.some(differs)) : entries
}
