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

/** The rate limit of `consumer/handler` for these types. `isForAll`: it has no `key`, and the handler has no `when`. */
export type DeclaredLimit = {
  readonly handler: string
  readonly types: readonly string[]
  readonly limit: Rate
  readonly isForAll: boolean
}

/** One version of a consumer or worker, as it has run on one queue. Times are in ms since 1970. */
export type Manifest = ConsumerOutline & {
  /** A hash of the outline. The ledger rows that it creates have it too. */
  readonly version: string
  /** Absent for workers. */
  readonly queueUrl?: string
  /** How long it keeps ledger rows. */
  readonly keepSeconds: number
  readonly firstSeen: number
  /** It may have run for up to {@link MANIFEST_EVERY_MS} longer. */
  readonly lastSeen: number
  /** When it was last seen with each version of this package. */
  readonly packageVersions?: Readonly<Record<string, number>>
  /** Those of the process that was last seen. They are not part of the version. Absent if it has none, or is older. */
  readonly limits?: readonly DeclaredLimit[]
}

export type Running = Pick<Manifest, 'version' | 'queueUrl' | 'limits'> & { readonly outline: ConsumerOutline }

/** Notes that a version runs, unless this process has done so within the last hour. Rejects if DynamoDB does not answer. */
export type NoteManifest = (running: Running) => Promise<void>

export const MANIFEST_EVERY_MS = 3_600_000
/** A consumer that seldom gets an event must still be known when its queue is purged. */
const MIN_KEEP_SECONDS = 400 * 86_400

/** Each version of the package has its own attribute, so two that run side by side do not overwrite each other. */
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
    // A change of `keepDays` gets an item of its own, because rows with the former time are still there.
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
  // A process without limits leaves those of an earlier one in the item.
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
