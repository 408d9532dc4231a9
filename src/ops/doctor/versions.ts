import { errorName } from '../../base/errors.ts'
import { PACKAGE_VERSION } from '../../base/version.ts'
import { MANIFEST_EVERY_MS, type Manifest } from '../../ledger/dynamo-manifests.ts'
import { readHeartbeats } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'
import { readDeployed } from '../wiring/wiring.ts'

/** The first version that records itself. */
export const FIRST_RECORDED = '0.2.0'

/** Each process renews its record every hour. So a version that was not seen for two hours is idle or gone. */
export const RECENT_MS = 2 * MANIFEST_EVERY_MS

/** A version of this package in one part of a system. A part that runs two versions has two of these. */
export type PartVersion = {
  readonly part: 'command' | 'sweeper' | 'consumer' | 'worker'
  /** Of a consumer or worker. For a sweeper: its Region, if it has run. */
  readonly name?: string
  readonly version?: string
  /** Why there is no `version`. `older`: it has run without recording one. `no-record`: it is older, or has not run. */
  readonly unknown?: 'older' | 'no-record' | 'unread'
  /** With `unread`: the name of the error. */
  readonly reason?: string
  /** When it last recorded that it runs, in ms since 1970. */
  readonly lastSeen?: number
}

/** Reads the heartbeats, and the manifests of each ledger. Never rejects: `doctor` must go on if a table is missing. */
export async function readVersions(system: CheckedSystem): Promise<readonly PartVersion[]> {
  const ledgerTables = new Set([
    ...system.consumers.map(({ ledgerTable }) => ledgerTable),
    ...(system.ledgerTables ?? []),
  ])
  const parts = await Promise.all([ofSweepers(system), ...Array.from(ledgerTables, (table) => ofLedger(system, table))])
  return [{ part: 'command', version: PACKAGE_VERSION }, ...parts.flat()]
}

/** Whether two parts are known to differ. A part without a record may have any version, so it does not count. */
export function isMixed(versions: readonly PartVersion[]): boolean {
  const known = versions.flatMap(({ version, unknown }) => version ?? (unknown === 'older' ? unknown : []))
  return new Set(known).size > 1
}

async function ofSweepers(system: CheckedSystem): Promise<readonly PartVersion[]> {
  if (system.outboxTable === undefined) return []
  const part = 'sweeper'
  try {
    const beats = await readHeartbeats(system)
    if (beats.length === 0) return [{ part, unknown: 'no-record' }]
    const newest = Math.max(...beats.map(({ at }) => at))
    // The heartbeat of a Region that was given up stays in a global table.
    return beats
      .filter(({ at }) => at > newest - RECENT_MS)
      .map(({ region: name, at: lastSeen, packageVersion: version }) =>
        version === undefined ? { part, name, unknown: 'older', lastSeen } : { part, name, version, lastSeen },
      )
  } catch (error) {
    return [{ part, unknown: 'unread', reason: errorName(error) }]
  }
}

/** Each ledger is read by itself, so that a missing one does not hide the others. */
async function ofLedger(system: CheckedSystem, table: string): Promise<readonly PartVersion[]> {
  const consumers = system.consumers.filter(({ ledgerTable }) => ledgerTable === table)
  const unread = (reason: string): readonly PartVersion[] =>
    consumers.length === 0
      ? [{ part: 'worker', name: `of table ${table}`, unknown: 'unread', reason }]
      : consumers.map(({ name }) => ({ part: 'consumer', name, unknown: 'unread', reason }))
  try {
    const denied = new Set<string>()
    const deployed = await readDeployed({ ...system, consumers, ledgerTables: [table] }, denied)
    if (denied.size > 0) return unread('AccessDenied')
    const isRecent = ({ lastSeen }: SeenVersion): boolean => lastSeen > system.clock.now() - RECENT_MS
    const ofConsumers = deployed.consumers.flatMap(({ name, manifests = [] }): readonly PartVersion[] => {
      const seen = seenVersions(manifests).filter((one, n) => n === 0 || isRecent(one))
      return seen.length === 0
        ? [{ part: 'consumer', name, unknown: 'no-record' }]
        : seen.map((one) => ({ part: 'consumer', name, ...one }))
    })
    // A worker records itself even without events. So one that was not seen lately does not run.
    const workers = Map.groupBy(
      deployed.others.filter(({ queueUrl }) => queueUrl === undefined),
      ({ name }) => name,
    )
    const ofWorkers = [...workers].flatMap(([name, manifests]) =>
      seenVersions(manifests)
        .filter(isRecent)
        .map((one): PartVersion => ({ part: 'worker', name, ...one })),
    )
    return [...ofConsumers, ...ofWorkers]
  } catch (error) {
    return unread(errorName(error))
  }
}

type SeenVersion = { readonly version: string; readonly lastSeen: number }

/** Each version once, the most recently seen first. */
function seenVersions(manifests: readonly Manifest[]): readonly SeenVersion[] {
  const all = manifests.flatMap(({ packageVersions = {} }) => Object.entries(packageVersions))
  const latest = new Map(all.sort(([, a], [, b]) => a - b))
  return Array.from(latest, ([version, lastSeen]) => ({ version, lastSeen })).sort((a, b) => b.lastSeen - a.lastSeen)
}
