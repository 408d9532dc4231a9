import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../aws/marshal.ts'
import { asUpdate } from '../aws/update.ts'
import { isText, omitUndefined } from '../base/options.ts'
import { PACKAGE_VERSION } from '../base/version.ts'
import { type ConsumerOutline, parseOutline } from '../deployment/declaration.ts'
import { sha256 } from '../event/event.ts'
import { readPartition } from './dynamo-reads.ts'
import { type Item, type LedgerTable, manifestKey } from './items.ts'
import type { Rate } from './ledger-row.ts'

/**
 * A handler's rate limit for these event types. `isForAll` is true if every event counts against the same limit: there
 * is no `key` and no `when` filter.
 */
export type DeclaredLimit = {
  readonly handler: string
  readonly types: readonly string[]
  readonly limit: Rate
  readonly isForAll: boolean
}

/**
 * A ledger item that lists the handlers of one version of a consumer or worker, and records when and on which queue it
 * ran. Times are in epoch milliseconds.
 */
export type Manifest = ConsumerOutline & {
  /**
   * A hash of the consumer's handler names and event types. It is also stored in the ledger rows that this version
   * creates.
   */
  readonly version: string
  /** The URL of the consumer's queue. Absent for workers, which have no queue. */
  readonly queueUrl?: string
  /** The retention period of the ledger rows that this version writes. */
  readonly keepSeconds: number
  readonly firstSeen: number
  /**
   * When this version last updated its manifest. It may have kept running for up to {@link MANIFEST_EVERY_MS} after
   * that.
   */
  readonly lastSeen: number
  /** Maps each version of this package to the time when the consumer was last seen using it. */
  readonly packageVersions?: Readonly<Record<string, number>>
  /**
   * The rate limits of the process that last wrote the manifest. They do not affect `version`. Absent if that process
   * has no limits or runs an older release.
   */
  readonly limits?: readonly DeclaredLimit[]
}

export type Running = Pick<Manifest, 'version' | 'queueUrl' | 'limits'> & { readonly outline: ConsumerOutline }

/**
 * Records in the ledger that a consumer version is running, at most once an hour per process. Rejects if DynamoDB is
 * unavailable.
 */
export type NoteManifest = (running: Running) => Promise<void>

export const MANIFEST_EVERY_MS = 3_600_000
/**
 * The minimum TTL of a manifest, the ledger item that lists a consumer's handlers. A consumer renews it only when it
 * runs. The TTL is long, so that `verify` can still detect lost events of a consumer that rarely runs.
 */
const MIN_KEEP_SECONDS = 400 * 86_400

/**
 * The prefix of the last-seen attributes. Each package version has its own attribute, so that versions running side by
 * side do not overwrite each other.
 */
const SEEN_WITH = 'v:'

export function createManifests(
  { client, tableName, clock }: LedgerTable,
  keepSeconds: number,
  packageVersion = PACKAGE_VERSION,
): NoteManifest {
  const noted = new Map<string, number>()
  return async ({ outline, version, queueUrl = '', limits }) => {
    const name = `${version} ${queueUrl}`
    const now = clock.now()
    if (now < (noted.get(name) ?? 0) + MANIFEST_EVERY_MS) return
    const expires = Math.floor(now / 1000) + Math.max(keepSeconds + MANIFEST_EVERY_MS / 1000, MIN_KEEP_SECONDS)
    const set = { outline: JSON.stringify(outline), version, queueUrl, keepSeconds, lastSeen: now, expires }
    // Include the retention in the key. After `keepDays` changes, rows with the old TTL still exist, so the old
    // manifest must remain too.
    const key = manifestKey(sha256(`${name} ${keepSeconds}`).slice(0, 32))
    const change = {
      set: marshalItem({
        ...set,
        [SEEN_WITH + packageVersion]: now,
        ...(limits && { limits: { at: now, all: limits } }),
      }),
      defaults: marshalItem({ firstSeen: now }),
    }
    await client.send(new UpdateItemCommand(asUpdate(tableName, marshalItem(key), change)))
    noted.set(name, now)
  }
}

/** All manifests of a ledger, the most recently seen first. One consistent query. */
export async function readManifests(table: LedgerTable): Promise<readonly Manifest[]> {
  const items = await readPartition(table, manifestKey('').pk)
  return items.flatMap((item) => parseManifest(item) ?? []).sort((one, other) => other.lastSeen - one.lastSeen)
}

function parseManifest(item: Item): Manifest | undefined {
  const { version, queueUrl, keepSeconds, firstSeen, lastSeen } = item as Manifest
  const outline = parseOutline(item['outline'])
  if (outline === undefined || !isText(version) || ![keepSeconds, firstSeen, lastSeen].every(Number.isFinite))
    return undefined
  const seen = Object.entries(item).filter(([name, at]) => name.startsWith(SEEN_WITH) && Number.isFinite(at))
  // Use the stored rate limits only if the latest write set them (`at` equals `lastSeen`). A process without rate
  // limits updates `lastSeen`, but leaves the old limits in the item.
  const { at, all } = Object(item['limits'])
  return {
    ...outline,
    ...(at === lastSeen && Array.isArray(all) && { limits: all }),
    version,
    keepSeconds,
    firstSeen,
    lastSeen,
    packageVersions: Object.fromEntries(seen.map(([name, at]) => [name.slice(SEEN_WITH.length), Number(at)])),
    ...omitUndefined({ queueUrl: URL.canParse(queueUrl ?? '') ? queueUrl : undefined }),
  }
}
