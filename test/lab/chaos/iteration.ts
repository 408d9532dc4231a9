import { setTimeout as delay } from 'node:timers/promises'
import { QueryCommand } from '@aws-sdk/client-dynamodb'
import { listOpen } from '../../../src/ledger/operations/list-open.ts'
import { verify } from '../../../src/ops/index.ts'
import { ALL_DEAD_SHARDS, ALL_PENDING_SHARDS, ALL_SCHEDULED_SHARDS, workerShards } from '../../../src/table/row.ts'
import { audit, type Violation } from './audit/audit.ts'
import { type JournalLine, type Observations, readJournal, readObservations } from './audit/observations.ts'
import { STORMY } from './faults/decide-fault.ts'
import { ACTS, FAR_MS, WORKER_SOURCE } from './plan.ts'
import { openRig, type Rig, type RigOptions } from './rig.ts'

/** ms of the clock. */
const REPLAY_EVERY_MS = 300_000
const REDRIVE_EVERY_MS = 40_000
const INTERVENE_EVERY_MS = 5000
const RETRY_EVERY_MS = 20_000
const BLOCK_EVERY_MS = 90_000
/** How long a replay of the stream lasts, ms of real time. */
const REPLAY_MS = 2500
/**
 * If nothing changes for this time, the run is stuck. It is longer than any retry waits and than any clock is off. In
 * ms of the clock.
 */
const PATIENCE_MS = 20 * 60_000
const TRIES = 10
/** The faults begin when so many events are parked, one is worn out and one blocked, or after so many writes. */
const PARKED_AT_FIRST = 3
const MOST_WRITES = { hold: 240, block: 40, retry: 40, rename: 40 }
const POLL_MS = 1000
/** How many violations are traced. */
const TRACED = 5

export type IterationResult = {
  readonly events: number
  /** Deliveries that `verify` has looked up in the ledger. */
  readonly verified: number
  readonly journal: Observations['journal']
  /** The first ones have a trace with everything that is known about their events. */
  readonly violations: readonly (Violation & { readonly trace: readonly string[] })[]
}

/** Writes events with faults for some seconds. Then waits until all are delivered, and counts what went wrong. */
export async function runIteration(options: RigOptions, seconds: number): Promise<IterationResult> {
  const rig = await openRig(options)
  try {
    await Promise.all([holdGroups(rig), blockNeighbor(rig), retryEvents(rig), meetRivals(rig)])
    await rig.tighten()
    await rage(rig, seconds)
    await rig.layer.quiet()
    await rig.crew.thawed()
    // Under faults, few commands get to their end. These do, and handlers still fail beside them.
    await Promise.all(ACTS.map((act) => insist(() => rig.intervene(act))))
    rig.fix()
    await insist(rig.finish)
    // Redrives delete letters. So data that has come back is looked for before them too.
    const early = audit(await readObservations(rig.aws, rig.journal, {})).filter(({ kind }) => kind === 'reappeared')
    await drain(rig)
    await insist(rig.discardOldNames)
    const observations = await readObservations(rig.aws, rig.journal, rig.left())
    const { verified, unverified } = await verifyIteration(rig, observations)
    const violations = [...early, ...audit(observations), ...unverified].map((violation, n) => {
      return { ...violation, trace: n < TRACED ? traceOf(rig, observations, violation) : [] }
    })
    return { events: observations.rows.length, verified, journal: observations.journal, violations }
  } finally {
    await rig.close()
  }
}

/** A wrong clock may have marked the last rows, which then count as young. But most must be looked up. */
async function verifyIteration(
  { system }: Rig,
  { rows }: Observations,
): Promise<{ verified: number; unverified: readonly Violation[] }> {
  const found = await verify(system, { afterSeconds: 0, onEstimate: () => true })
  const { waiting, unknown, events, unchecked = [] } = found
  // The worker's rows count as checked too, but need no ledger.
  const checked = found.checked - rows.filter(({ source }) => source === WORKER_SOURCE).length
  const verified = checked - waiting - unknown
  const problems = [
    ...events.map(({ id, handlers }) => ({ id, what: `verify finds it unaccounted for ${handlers.join(', ')}` })),
    ...unchecked.map((what) => ({ what: `verify has not checked ${what}` })),
    ...(verified > checked / 2 ? [] : [{ what: `verify has looked up too little: ${JSON.stringify(found)}` }]),
  ]
  return { verified, unverified: problems.map((problem) => ({ kind: 'unverified', ...problem })) }
}

/** Repeats a command of the operator until it ends. Its process may have been killed, or the machine may be busy. */
async function insist(command: () => Promise<unknown>): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    const outcome = await command()
    if (outcome === 'ended') return
    if (tries === TRIES) throw new Error(`A command fails without faults: ${outcome ?? 'its process has ended'}`)
  }
}

/**
 * Holds groups without faults until events are parked, so that the faults meet holds. Under faults, the holding handler
 * may never run: an operator who is killed leaves it paused. It writes again and again, because stream records get lost.
 */
async function holdGroups({ hold, journal }: Rig): Promise<void> {
  let isHeld = false
  for (let writes = 0; !isHeld && writes < MOST_WRITES.hold; writes += 1) {
    await hold()
    await delay(POLL_MS)
    isHeld = (await countLines(journal, 'parked')) >= PARKED_AT_FIRST && (await countLines(journal, 'worn out')) > 0
  }
}

/** Blocks the event loop until a neighbor has reached its time limit for that. Under faults, two such events rarely meet. */
async function blockNeighbor({ aws, block, journal }: Rig): Promise<void> {
  for (let writes = 0; writes < MOST_WRITES.block; writes += 1) {
    await block()
    const next = aws.clock.now() + BLOCK_EVERY_MS
    while (aws.clock.now() < next) {
      await delay(POLL_MS)
      if ((await countLines(journal, 'blocked')) > 0) return
    }
  }
}

/** Writes events that fail at first, until a retry has sent one. More of them follow under faults. */
async function retryEvents({ aws, retry, journal }: Rig): Promise<void> {
  for (let writes = 0; writes < MOST_WRITES.retry; writes += 1) {
    await retry()
    await aws.clock.sleep(RETRY_EVERY_MS)
    if ((await countLines(journal, 'retried')) > 0) return
  }
}

/** Writes events for the renamed handlers, until one has met both names. More of them follow under faults. */
async function meetRivals({ aws, rename, journal }: Rig): Promise<void> {
  for (let writes = 0; writes < MOST_WRITES.rename; writes += 1) {
    await rename()
    await aws.clock.sleep(RETRY_EVERY_MS)
    if ((await countLines(journal, 'rival')) > 0) return
  }
}

async function countLines(journal: string, kind: JournalLine['kind']): Promise<number> {
  return (await readJournal(journal)).filter((line) => line.kind === kind).length
}

async function rage(
  { aws: { clock, address }, layer, write, retry, rename, redrive, intervene, replayStream }: Rig,
  seconds: number,
): Promise<void> {
  const over = AbortSignal.timeout(seconds * 1000)
  const every = async (ms: number, work: () => Promise<unknown>): Promise<void> => {
    while (!over.aborted) {
      await clock.sleep(ms, over).catch(() => {})
      if (!over.aborted) await work()
    }
  }
  layer.setRates(STORMY)
  const redriving = every(REDRIVE_EVERY_MS, () => redrive(0.5))
  const replay = () => replayStream(AbortSignal.any([over, AbortSignal.timeout(REPLAY_MS)]))
  const replaying = every(Math.min(REPLAY_EVERY_MS, (seconds * 1000 * address.scale.speed) / 3), replay)
  await Promise.all([
    write(over),
    redriving,
    replaying,
    every(RETRY_EVERY_MS, retry),
    every(RETRY_EVERY_MS, rename),
    every(INTERVENE_EVERY_MS, intervene),
  ])
}

/** Redrives dead letters, and waits until everything is done or nothing changes any more. */
async function drain({ aws, left, pending, redrive }: Rig): Promise<void> {
  const { clock } = aws
  let moved = clock.now()
  let last = ''
  for (let quiet = 0; quiet < 2 && clock.now() - moved < PATIENCE_MS;) {
    const letters = Object.entries(left()).reduce((sum, [name, count]) => sum + (name.endsWith('-dead') ? count : 0), 0)
    const ledger = { client: aws.dynamo, tableName: aws.ledgerTable, clock }
    let stored = 0
    for await (const _ of listOpen(ledger, { list: 'dead' })) stored += 1
    const dead = letters + stored + (await countRows(aws, ALL_DEAD_SHARDS))
    if (dead > 0) await redrive(1)
    const todo = [
      ...pending(),
      dead,
      await countRows(aws, [...ALL_SCHEDULED_SHARDS, ...ALL_PENDING_SHARDS, ...workerShards(WORKER_SOURCE)]),
    ].join()
    quiet = todo === '0,0' ? quiet + 1 : 0
    if (todo !== last) moved = clock.now()
    last = todo
    await clock.sleep(5000)
  }
}

async function countRows({ dynamo, outboxTable, clock }: Rig['aws'], shards: readonly string[]): Promise<number> {
  const counts = await Promise.all(
    shards.map(async (shard) => {
      const { Count = 0 } = await dynamo.send(
        new QueryCommand({
          TableName: outboxTable,
          IndexName: 'pending',
          KeyConditionExpression: '#shard = :shard AND due < :far',
          ExpressionAttributeNames: { '#shard': 'shard' },
          ExpressionAttributeValues: {
            ':shard': { S: shard },
            ':far': { N: String(Math.round(clock.now() + FAR_MS / 2)) },
          },
          Select: 'COUNT',
        }),
      )
      return Count
    }),
  )
  return counts.reduce((sum, count) => sum + count, 0)
}

/** What is stored about an event, what the processes wrote down, and every request that touched it. */
function traceOf({ layer }: Rig, observations: Observations, { id, tx }: Violation): readonly string[] {
  const rows = observations.rows.filter((row) => row.id === id || (tx !== undefined && row.data.tx === tx))
  const names = [id, tx, ...rows.flatMap((row) => [row.id, row.place])].filter((name) => name !== undefined)
  const stored = [
    observations.rows,
    observations.entries,
    observations.effects,
    observations.transactions,
    observations.journal,
  ].flat()
  const lines = stored.map((item) => JSON.stringify(item)).filter((line) => names.some((name) => line.includes(name)))
  return [...lines, ...layer.trace(names)]
}
