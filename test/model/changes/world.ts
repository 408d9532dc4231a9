import { type OutboxParameter, SYSTEMS_PATH } from '../../../src/deployment/deployed-names.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { rowKey, workerShard } from '../../../src/table/row.ts'
import { encodeSent, queueHash } from '../../../src/table/sent.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { bodyFor, eventId } from '../../support/identity.ts'
import { relayedRow, row } from '../../support/outbox-rows.ts'
import { runLine, type Typed } from '../procedures/harness/shell.ts'
import { openSimulator, REGION, START, silent } from '../simulator/simulator.ts'
import { nameOf } from '../simulator/site.ts'
import { createTranscript } from '../simulator/transcript.ts'
import { createApp } from './app.ts'
import { add, createOracle, type Tally } from './oracle.ts'
import type { Arrival, Plan, Runner } from './plan.ts'
import { openConsumers, openWorkers } from './runners.ts'
import { describeVersion, TYPES, type Version, type Work } from './versions.ts'

/** Longer than a visibility timeout, a lease or a backoff. */
const CALM_MS = 4 * MINUTE
const KEEP_RELAYED_MS = 21 * DAY

export type World = ReturnType<typeof openWorld>

/** The app on the simulator, with its traffic and a shell. No relay runs: an event is in each queue once it is written. */
export function openWorld(runner: Runner, { seed, faults }: Plan, tally: Tally) {
  const simulator = openSimulator({ seed, faults, outages: [] })
  const { scheduler, outbox, ledger, sqs, dynamo, violations } = simulator
  const { now } = scheduler
  /** The transcript of deployments, events, runs and commands. That of the requests is too long to show a history. */
  const story = createTranscript(now)
  const oracle = createOracle(simulator, tally)
  const app = createApp(simulator, oracle, story)
  const runners = (runner === 'worker' ? openWorkers : openConsumers)(simulator, app)
  const sequences = new Map<string | undefined, number>()
  let live: Version | undefined
  let changedAt = 0
  let sweptAt = 0
  let sends = 0
  for (const table of [outbox, ledger])
    table.onChange(() => {
      changedAt = now()
    })
  simulator.onStop((process, why) => process.role === 'consumer' && story.tell(process.name, `† ${why}`))

  const until = async (isOver: () => boolean, ms: number): Promise<void> => {
    await scheduler.run(() => isOver() || violations.length > 0, now() + ms)
    if (violations.length > 0) throw new Violated()
  }
  const pass = (ms: number): Promise<void> => until(() => false, ms)

  const write = ({ group, type, trouble, nth }: Arrival, works: readonly Work[]): void => {
    const sequence = (sequences.get(group) ?? 0) + 1
    sequences.set(group, sequence)
    const names = group === undefined ? { source: 'shop', key: `k${sequence}` } : { source: 'shop', group, sequence }
    const event = { id: eventId(names), name: nameOf(names), type, at: now() }
    const body = bodyFor(names, { type, time: new Date(now()).toISOString() })
    const key = rowKey(names)
    const pending = row(key, { body, type, shard: workerShard(key), created: now(), due: now(), region: REGION })
    const sent = { S: encodeSent({ at: now(), to: runners.queues.map(({ url }) => queueHash(url, REGION)) }) }
    const expires = { N: String(Math.floor((now() + KEEP_RELAYED_MS) / 1000)) }
    const MessageGroupId = group === undefined ? event.id : `shop/${group}`
    const queues = [...runners.queues]
    const send = (): void => {
      for (const queue of queues)
        queue.accept({ MessageBody: body, MessageGroupId, MessageDeduplicationId: String(++sends) })
    }

    const fitting = works.filter((work) => work.type === type)
    const work = fitting[nth % fitting.length]
    if (trouble === 'sent twice') scheduler.in(6 * MINUTE, send)
    else if (trouble !== undefined && work !== undefined) app.troubles.set(oracle.pieceOf(work, event), trouble)
    oracle.written.push(event)
    story.name(event.id, event.name)
    story.tell('producer', `${event.name} of type ${type}${trouble === 'sent twice' ? ', sent twice' : ''}`)
    add(tally, 'events')

    outbox.put((runner === 'worker' ? pending : { ...relayedRow(pending), sent, expires }) as never)
    send()
  }

  /** The commands learn the routes from the sweeper's heartbeat. */
  const catchUpSweeper = async (): Promise<void> => {
    if (runner === 'worker' || sweptAt > now() - 2 * MINUTE) return
    sweptAt = now()
    const process = simulator.spawn('sweeper')
    const client = sqs.clientFor(process)
    const to = runners.queues.map(({ name, url }) => createSqsPublisher({ client, name, queueUrl: url }))
    const table = { client: dynamo.clientFor(process), clock: process.clock, tableName: 'outbox', region: REGION }
    await createSweeper({ ...table, routes: [{ type: [...TYPES], to }], logger: silent })(undefined, {
      getRemainingTimeInMillis: () => MINUTE,
    })
  }
  const parameters = () => {
    const queues = runners.queues.map(({ url }) => url)
    const own: OutboxParameter = { kind: 'outbox', outboxTable: 'outbox', relay: 'relay', sweeper: 'sweeper', queues }
    return [own, ...runners.parameters()].map((value, n) => ({
      Name: `${SYSTEMS_PATH}Shop/${n}`,
      Value: JSON.stringify(value),
    }))
  }
  const region = { region: REGION, catchUpSweeper, parameters, createdAt: () => START - DAY }

  return {
    runner,
    simulator,
    story,
    oracle,
    tally,
    now,
    pass,
    fix: (): void => app.troubles.clear(),
    /** Lets the events arrive evenly within `ms`. Their troubles hit some of these works. */
    traffic: async (arrivals: readonly Arrival[], works: readonly Work[], ms: number): Promise<void> => {
      for (const [n, one] of arrivals.entries()) scheduler.in((n * ms) / arrivals.length, () => write(one, works))
      await pass(ms + 1)
    },
    /** Starts `version`. The one before it runs on until `meanwhile` has ended. */
    deploy: async (version: Version, meanwhile?: () => Promise<void>): Promise<void> => {
      story.tell('deployment', describeVersion(version))
      runners.run(version, ...(live === undefined ? [] : [live]))
      live = version
      sweptAt = 0
      await meanwhile?.()
      if (meanwhile !== undefined) story.tell('deployment', 'the old version stops')
      runners.run(version)
    },
    /** Waits until nothing changes any more. */
    calm: async (): Promise<void> => {
      const begun = now()
      while (now() < begun + HOUR && now() < Math.max(begun, changedAt) + CALM_MS)
        await pass(Math.max(begun, changedAt) + CALM_MS - now())
    },
    /** Lets a long time pass without events. TTL then deletes what has expired. */
    idle: async (ms: number): Promise<void> => {
      runners.rest()
      await pass(ms)
      for (const table of [outbox, ledger])
        for (const { pk, sk, expires } of table.items())
          if (Number(expires?.N) * 1000 <= now()) table.delete(pk?.S ?? '', sk?.S)
      runners.run(live as Version)
    },
    /** Types what follows `dynamodb-outbox`. */
    type: async (line: string): Promise<Typed> => {
      let typed: Typed | undefined
      scheduler.in(0, async () => {
        typed = await runLine(simulator, region, line)
      })
      await until(() => typed !== undefined, HOUR)
      if (typed === undefined) throw new Error(`${line} did not end within an hour`)
      return typed
    },
  }
}

/** Ends a history at its first violation. */
export class Violated extends Error {}
