import { isOutboxError } from '../../../src/base/errors.ts'
import { createSweeper, type SweepReport } from '../../../src/relay/sweep/sweeper.ts'
import { DUE_HORIZON_MS, rowState } from '../../../src/table/row.ts'
import type { Item } from '../simulator/dynamo.ts'
import type { Process } from '../simulator/process.ts'
import { REGION } from '../simulator/simulator.ts'
import { count } from './observations.ts'
import { relayOptions } from './relay-options.ts'
import { MAX_SILENT_REQUESTS, type World } from './world.ts'

const EVERY_MS = 60_000
const FUNCTION_MS = 58_000
const SWEEPERS = 2
/** A margin that is larger than any sweeper's clock skew. */
const SKEW_MS = 300_000

/** Runs two sweepers, each once a minute. To save time, a sweep is skipped if no row is pending or scheduled. */
export function startSweepers(world: World): void {
  const { scheduler, outbox, randomAt, observations } = world
  const settled = new Map<string, number>()
  outbox.onChange(({ before, after, by }) => {
    if (before?.shard?.S !== after?.shard?.S && after?.group === undefined)
      count(settled, `${by?.name} ${rowState(after?.shard?.S)}`)
  })
  /**
   * Checks a sweep's reported counts against the rows it changed. After a fault, they may be too low, but never too
   * high.
   */
  const checkReport = (process: Process, report: SweepReport): void => {
    for (const state of ['relayed', 'dead'] as const) {
      const rows = settled.get(`${process.name} ${state}`) ?? 0
      if (report[state] > rows || (report[state] < rows && world.wire.met(process).length === 0))
        observations.violation(
          `${process.name} reported ${report[state]} rows as ${state}, but it actually marked ${rows}`,
        )
    }
  }
  const sweep = (): void => {
    const process = world.spawn('sweeper')
    const sweeper = createSweeper(relayOptions(world, process))
    const end = process.clock.now() + FUNCTION_MS
    const cancel = scheduler.in(FUNCTION_MS, () => {
      if (!process.isFrozen()) process.kill('the Lambda function timed out')
    })
    const finish = (report: SweepReport): void => {
      checkReport(process, report)
      cancel()
      world.ended(process)
      const { requests, answered } = world.wire.tried(process)
      if (requests > 2 * MAX_SILENT_REQUESTS && !answered)
        observations.violation(
          `${process.name} sent ${requests} SQS batches although all of them failed; the limit is ${2 * MAX_SILENT_REQUESTS}`,
        )
    }
    sweeper(undefined, { getRemainingTimeInMillis: () => end - process.clock.now() }).then(finish, (error) => {
      cancel()
      if (!isOutboxError(error, 'UNAVAILABLE'))
        observations.violation(`the sweeper may throw only UNAVAILABLE, but it threw ${String(error)}`)
    })
  }
  const pending = (): Item[] =>
    outbox
      .items()
      .filter(({ shard, region }) => ['pending', 'scheduled'].includes(rowState(shard?.S)) && region?.S === REGION)
  const isPending = (): boolean => pending().length > 0
  /** Whether to run this sweep: always if a row may be due, and sometimes if rows are pending but not due yet. */
  const isWorthIt = (): boolean => {
    const rows = pending()
    const late = rows.some(({ due }) => {
      const wait = Number(due?.N) - scheduler.now()
      return wait <= SKEW_MS || wait > DUE_HORIZON_MS - SKEW_MS
    })
    return late || (rows.length > 0 && randomAt('early', scheduler.now()) < 0.3)
  }
  for (let n = 0; n < SWEEPERS; n++) {
    const offset = Math.floor(randomAt('sweeper', n) * EVERY_MS)
    let waiting = false
    const wait = (): void => {
      if (waiting || !isPending()) return
      waiting = true
      const minute = Math.floor((scheduler.now() - offset) / EVERY_MS) + 1
      scheduler.at(minute * EVERY_MS + offset, tick)
    }
    const tick = (): void => {
      waiting = false
      if (isWorthIt()) sweep()
      wait()
    }
    // The fake reports a transaction's change up to three seconds before it becomes visible, so check a little later.
    outbox.onChange(() => void scheduler.in(5000, wait))
  }
}
