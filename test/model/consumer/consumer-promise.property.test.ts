import { describe, expect, it } from 'vitest'
import { createConsumer } from '../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import type { Event } from '../../../src/event/event.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createLedger, fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import { DAY } from '../../support/durations.ts'
import { bodyFor } from '../../support/identity.ts'
import { proves } from '../../support/project/cases.ts'
import { sampleOf } from '../runs.ts'
import { consume } from '../simulator/consume.ts'
import { awsError } from '../simulator/faults.ts'
import type { Process } from '../simulator/process.ts'
import { openSimulator, silent } from '../simulator/simulator.ts'

const FUNCTION_MS = 30_000
/** A pseudo command name. If `refuses(START)` returns true, the Lambda function fails to start. */
const START = 'Start'

type Act = (event: Event, context: HandlerContext, process: Process) => unknown
type Options = {
  readonly act: Act
  /** Returns true for the SDK commands that should currently fail: a commit with an outage, and others with a denial. */
  readonly refuses?: (command: string) => boolean
}

/**
 * Simulates, in virtual time, a queue with the CDK construct's settings and a consumer with two concurrent invocations.
 */
function openQueue({ act, refuses = () => false }: Options) {
  const simulator = openSimulator({ seed: 0, faults: [], outages: [] })
  const { scheduler, dynamo, sqs, ledger } = simulator
  const deadLetters = sqs.create('q-dead.fifo', {})
  const queue = sqs.create('q.fifo', {
    VisibilityTimeout: '1800',
    RedrivePolicy: JSON.stringify({ deadLetterTargetArn: deadLetters.arn, maxReceiveCount: 1000 }),
  })
  const handledAt = new Map<string, number>()
  let crashes = 0
  const guarded = <Client extends object>(client: Client): Client => {
    const { send } = client as { readonly send: (command: object, options?: object) => Promise<unknown> }
    return Object.assign(Object.create(client), {
      send: (command: object, options?: object) =>
        refuses(command.constructor.name)
          ? Promise.reject(
              awsError(
                command.constructor.name === 'TransactWriteItemsCommand'
                  ? 'ThrottlingException'
                  : 'AccessDeniedException',
              ),
            )
          : send.call(client, command, options),
    })
  }
  consume(simulator, {
    queue,
    consumerOf: (process) => {
      if (refuses(START)) return () => new Promise(() => {})
      const { clock } = process
      const handle = async (event: Event, context: HandlerContext) => {
        await act(event, context, process)
        handledAt.set(event.key ?? `${event.group} ${event.sequence}`, scheduler.now())
      }
      return createConsumer({
        name: 'shop',
        clock,
        logger: silent,
        telemetry: { count: (metric) => void (metric === 'crashed' && crashes++) },
        ledger: createLedger({ client: guarded(dynamo.clientFor(process)), tableName: 'ledger', clock }),
        queue: createSqsQueue({
          client: guarded(sqs.clientFor(process)),
          queueUrl: queue.url,
          deadLetterQueueUrl: deadLetters.url,
        }),
        handlers: [on('order.placed', 'reserve', handle)],
      })
    },
  })
  const send = (group: string, sequence: number): void => {
    const names = { source: 'shop', group, sequence }
    queue.accept({ MessageBody: bodyFor(names), MessageGroupId: group, MessageDeduplicationId: `${group} ${sequence}` })
  }
  const isEmpty = (): boolean => queue.depth().visible + queue.depth().invisible === 0
  return {
    ...simulator,
    queue,
    deadLetters,
    handledAt,
    /** Returns the number of crashes that counted as a failed attempt. */
    crashes: () => crashes,
    send,
    /** Runs the simulation until the queue is empty, or for at most `ms` of virtual time. */
    drain: (ms: number) => scheduler.run(isEmpty, scheduler.now() + ms),
    rows: () => ledger.items().flatMap((item) => fromItem(item) ?? []),
  }
}

describe('a consumer', () => {
  const outages: Record<string, (command: string) => boolean> = {
    'its ledger': (command) => /Batch(ExecuteStatement|GetItem)/.test(command),
    'the table that its handler writes to': (command) => command === 'TransactWriteItemsCommand',
    "its handler's table and SQS's ChangeMessageVisibility": (command) =>
      command === 'TransactWriteItemsCommand' || command === 'ChangeMessageVisibilityBatchCommand',
    'DynamoDB and SQS': (command) => command !== START,
    'its own Lambda function': (command) => command === START,
  }
  it.each(sampleOf(Object.entries(outages)))(
    'handles every event after a 13-day outage of %s',
    proves('outage-of-13-days'),
    async (_, refuses) => {
      let isDown = true
      const world = openQueue({
        refuses: (command) => isDown && refuses(command),
        act: (event, { commit }) => {
          const Item = { pk: { S: event.id }, sk: { S: '-' } }
          return commit([{ Put: { TableName: 'data', Item, ConditionExpression: 'attribute_not_exists(pk)' } }])
        },
      })
      for (const group of ['a', 'b']) world.send(group, 1)
      await world.drain(13 * DAY)
      isDown = false
      await world.drain(0.9 * DAY)
      expect(world.handledAt.size).toEqual(2)
      expect(world.data.items().length).toEqual(2)
      expect(world.deadLetters.depth().visible).toEqual(0)
      for (const row of world.rows()) expect(row).toMatchObject({ status: 'done', attempts: 0 })
    },
  )

  it(
    'counts a failed attempt only for the event that crashed the process, not for its whole batch',
    proves('crashing-neighbor'),
    async () => {
      const GOOD = 1000
      const [GROUPS, APART] = [GOOD / 4, GOOD / 20]
      const play = async (killers: number) => {
        const deaths = new Map<string, number>()
        const world = openQueue({
          act: (event, _, process) => {
            if (!event.group?.startsWith('bad')) return process.clock.sleep(50)
            deaths.set(event.group, (deaths.get(event.group) ?? 0) + 1)
            process.kill(event.group)
            return new Promise(() => {})
          },
        })
        const began = world.scheduler.now()
        for (let n = 0; n < GOOD; n++) {
          world.send(`good-${n % GROUPS}`, Math.floor(n / GROUPS) + 1)
          if (n % APART === 0 && n / APART < killers) world.send(`bad-${n / APART}`, 1)
        }
        await world.drain(DAY)
        const slowest = Math.max(...world.handledAt.values()) - began
        return { ...world, deaths, slowest }
      }
      const { slowest: usual } = await play(0)
      const { slowest, deaths, crashes, handledAt, deadLetters, rows } = await play(20)
      expect(handledAt.size).toEqual(GOOD)
      expect(deadLetters.depth().visible).toEqual(20)
      const bad = rows().filter(({ status }) => status === 'dead')
      expect(bad.map(({ attempts }) => attempts)).toEqual(Array(20).fill(8))
      // Each bad event crashes 9 times for 8 attempts. Its first crash does not count, because any of the concurrent
      // events could have caused it.
      expect(new Set(deaths.values())).toEqual(new Set([9]))
      expect(crashes()).toBe(20 * 8)
      expect(rows().filter(({ status, attempts }) => status === 'done' && attempts === 0)).toHaveLength(GOOD)
      expect(slowest - usual).toBeLessThan(2 * FUNCTION_MS)
    },
  )
})
