import { errorName } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { PACKAGE_VERSION } from '../../base/version.ts'
import { type Heartbeat, keepSecondsOf } from '../../table/heartbeat.ts'
import { ALL_DEAD_SHARDS } from '../../table/row.ts'
import { routesHash } from '../../table/stored-routes.ts'
import type { RelayRun } from '../run.ts'
import type { HeartbeatStore } from './dynamo-heartbeats.ts'
import { failingDestinations } from './failing-destinations.ts'

/**
 * Dead rows are counted only every 15 minutes, because their number rarely changes. The value is 30 seconds less than
 * that, so that a sweep that starts slightly early still counts them.
 */
const COUNT_DEAD_EVERY_MS = 14.5 * 60_000
/** How long the relay may still run with its former settings after a deployment has reached the sweeper. */
const DEPLOYMENT_MS = 15 * 60_000

/**
 * Writes the sweeper's heartbeat item, from which the CLI learns when the sweeper last ran. Every 15 minutes, it also
 * counts the dead rows and returns their number. A failure is only logged, because the CLI will show that the heartbeat
 * is outdated.
 */
export async function writeHeartbeat(
  run: RelayRun,
  store: HeartbeatStore,
  region: string,
  gauges: { pending: number; oldestPendingMs: number },
): Promise<number | undefined> {
  try {
    const last = await run.callStore((_, signal) => store.readHeartbeat(region, signal))
    const at = run.clock.now()
    const dead = at - (last?.deadCountedAt ?? 0) >= COUNT_DEAD_EVERY_MS ? await countDead(run, store) : undefined
    const counted = dead === undefined ? {} : { dead, deadCountedAt: at }

    const routes = omitUndefined({ routesHash: await storeRoutes(run, store, last?.routesHash) })
    const failing = failingDestinations(run.senders, last?.failing)
    const own = {
      keepSeconds: run.keepSeconds,
      ...formerRetention(last, run.keepSeconds, at),
      packageVersion: PACKAGE_VERSION,
      ...routes,
      ...(failing.length > 0 && { failing }),
    }

    await run.callStore((_, signal) => store.writeHeartbeat(region, { at, ...own, ...gauges, ...counted }, signal))
    return dead
  } catch (error) {
    run.logger.warn('heartbeat could not be written', { reason: errorName(error) })
    return undefined
  }
}

/**
 * A row keeps the TTL that it got when it was relayed. So after the retention was raised, the commands must know that
 * older rows go sooner. If an earlier raise still matters, the shorter retention of the two counts.
 */
function formerRetention(
  last: Heartbeat | undefined,
  keepSeconds: number,
  now: number,
): Pick<Heartbeat, 'formerKeepSeconds' | 'formerKeepUntil'> {
  if (last === undefined || keepSecondsOf(last) >= keepSeconds) return {}

  const before = keepSecondsOf(last)
  const { formerKeepSeconds = before, formerKeepUntil = 0 } = last
  const stillMatters = formerKeepUntil > now - before * 1000
  return {
    formerKeepSeconds: stillMatters ? Math.min(formerKeepSeconds, before) : before,
    formerKeepUntil: now + DEPLOYMENT_MS,
  }
}

/**
 * Writes the routes to the table, unless the previous heartbeat already has the same routes hash (`stored`). Returns
 * the hash, or undefined if the write failed.
 */
async function storeRoutes(
  { routes, callStore, logger }: RelayRun,
  store: HeartbeatStore,
  stored: string | undefined,
): Promise<string | undefined> {
  const hash = routesHash(routes)
  try {
    if (hash !== stored) await callStore((_, signal) => store.writeRoutes(routes, signal))
    return hash
  } catch (error) {
    logger.warn('routes could not be stored, so the commands do not know them', { reason: errorName(error) })
    return undefined
  }
}

async function countDead(run: RelayRun, store: HeartbeatStore): Promise<number> {
  const counts = await Promise.all(
    ALL_DEAD_SHARDS.map((shard) => run.callStore((_, signal) => store.countShard(shard, signal))),
  )
  const dead = counts.reduce((sum, count) => sum + count, 0)
  run.telemetry.count('deadRowsTotal', dead)
  return dead
}
