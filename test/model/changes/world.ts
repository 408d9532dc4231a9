import { type OutboxParameter, pickOpsFields, SYSTEMS_PATH } from '../../../src/deployment/deployed-names.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { rowKey, workerShard } from '../../../src/table/row.ts'
import { encodeSent, queueHash } from '../../../src/table/sent.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { bodyFor, eventId } from '../../support/identity.ts'
import { relayedRow, row } from '../../support/outbox-rows.ts'
import { runLine, type Typed } from '../procedures/harness/shell.ts'
import type { Process } from '../simulator/process.ts'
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

/** How a command has ended. `typed` is undefined if it was killed. */
type Ended = { readonly typed: Typed | undefined; readonly hadFault: boolean }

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
  /** The process of the last command, once it has stopped. */
  let stopped: { readonly process: Process; readonly isKilled: boolean } | undefined
  simulator.onStop((process, why) => {
    if (process.role === 'operator') stopped = { process, isKilled: why !== 'its command has ended' }
  })
  const hadFault = (): boolean => stopped !== undefined && simulator.wire.met(stopped.process).length > 0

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

  /** Lets time pass until the action has returned. Returns undefined if it was given up first. */
  const perform = async <Result>(what: string, action: () => Promise<Result>, isGivenUp = () => false) => {
    let running: Promise<Result> | undefined
    let isOver = false
    scheduler.in(0, () => {
      running = action()
      void Promise.allSettled([running]).then(() => (isOver = true))
    })
    await until(() => isOver || isGivenUp(), HOUR)
    if (!isOver && !isGivenUp()) throw new Error(`${what} did not end within an hour`)
    return isOver ? running : undefined
  }

  /** Invokes the verifier, which does not know a worker's ledger. Returns the metric behind the alarm `Unverified`. */
  const unverified = async (): Promise<number> => {
    const result = await perform('the verifier', async () => {
      await catchUpSweeper()
      const process = simulator.spawn('sweeper')
      const clients = { dynamo: dynamo.clientFor(process), sqs: sqs.clientFor(process), clock: process.clock }
      const system = { ...clients, outboxTable: 'outbox', consumers: runners.parameters().map(pickOpsFields) }
      return runVerifier(system, { until: now() + HOUR, queueUrls: runners.queues.map(({ url }) => url) })
    })
    story.tell('verifier', `${result?.unaccounted} unaccounted`)
    add(tally, 'runs of the verifier')
    return result?.unaccounted ?? Number.NaN
  }

  const expire = (): void => {
    for (const table of [outbox, ledger])
      for (const { pk, sk, expires } of table.items())
        if (Number(expires?.N) * 1000 <= now()) table.delete(pk?.S ?? '', sk?.S)
  }

  return {
    runner,
    simulator,
    story,
    oracle,
    tally,
    now,
    pass,
    unverified,
    /** The commands that were killed or have failed, since the last check of a result. */
    interrupted: [] as string[],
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
    /**
     * Lets a long time pass without events. TTL deletes what has expired, and the verifier runs on the first two days
     * and at the end. Returns the value of the alarm's metric after each of its runs.
     */
    idle: async (ms: number): Promise<readonly number[]> => {
      const start = now()
      const metrics: number[] = []
      for (const time of [DAY, 2 * DAY + HOUR].filter((one) => one < ms).concat(ms)) {
        runners.rest()
        await pass(Math.max(0, start + time - now()))
        expire()
        runners.run(live as Version)
        // The verifier would otherwise report that the worker has stopped.
        if (runner === 'worker') await pass(MINUTE)
        metrics.push(await unverified())
      }
      return metrics
    },
    /** Types what follows `dynamodb-outbox`. */
    type: async (line: string): Promise<Ended> => {
      stopped = undefined
      const typed = await perform(
        line,
        () => runLine(simulator, region, line),
        () => stopped?.isKilled === true,
      )
      return { typed, hadFault: hadFault() }
    },
  }
}

/** Ends a history at its first violation. */
export class Violated extends Error {}
