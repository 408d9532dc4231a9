import { hasRowDueBy, isStillDue } from '../store/dynamo-overdue-rows.ts'
import { LOST_AFTER_MS } from '../wiring/classify-unfinished.ts'
import { deniedText } from '../wiring/recipients.ts'
import type { VerifyContext } from './context.ts'
import type { ScanReasons, VerifierState } from './dynamo-verifier-state.ts'
import { idleText, type OverdueRow } from './idle-workers.ts'

/*
 * A *gap* is something that the last scan could not check. Gaps raise the alarm `Unchecked`, which should not lag a day
 * behind. So each invocation of the verifier updates them, and may scan early:
 *
 *   what has changed                                  the gaps          an early scan
 *   IAM denies a ledger                               get one           no
 *   a denied ledger can be read                       lose that one     yes, for the events that were left out
 *   consumers or their versions, if there are gaps    stay              yes
 *   a worker's row has been due for six hours         stay              yes, because only a scan shows any progress
 *   the overdue row of an idle source has moved       lose that one     only if the source has other such rows
 *
 * A scan can cost much, so it remembers its reasons. The same reason causes no further scan before the daily one.
 */

type LastScan = NonNullable<VerifierState['last']>

/** A worker finishes other rows until it stops. Its last one must be six hours old too, or the scan would excuse it. */
const MARGIN_MS = 15 * 60_000

/** Each source costs eight queries in each invocation. Any further ones wait for the daily scan. */
const MAX_SOURCES = 25

/** Changes when a consumer is added or removed, when its number of manifests changes, or when IAM access changes. */
export function accessFingerprint({ recipients }: VerifyContext): string {
  return recipients.all
    .map(({ name, unknown, manifests }) => `${name} ${unknown ?? manifests.length}`)
    .sort()
    .join()
}

type Update = {
  readonly last: LastScan | undefined
  readonly isScanDue: boolean
  /** For a scan that begins now, for any reason. */
  readonly reasons: ScanReasons
}

/** Applies the table above. Never rejects: if the GSI cannot be read, the daily scan still finds an idle source. */
export async function updateGaps(check: VerifyContext, stored: LastScan | undefined): Promise<Update> {
  if (stored === undefined) return { last: undefined, isScanDue: false, reasons: { lateSources: [], denials: [] } }

  const last = await withoutMovedRows(check, stored)
  const lateSources = await findLateSources(check, last)
  const known = [...(last.reasons?.lateSources ?? []), ...(last.idle ?? []).map(({ source }) => source)]
  const isNewlyLate = lateSources.some((source) => !known.includes(source))

  // A ledger can seem readable, although IAM denies one kind of request. The early scan then meets the denial again.
  const isSightNew = last.sight !== accessFingerprint(check)
  const denials = last.unchecked.filter((what) => seemsReadable(check, what))
  const ended = denials.filter((what) => isSightNew || !last.reasons?.denials.includes(what))
  const unchecked = [...new Set([...last.unchecked.filter((what) => !ended.includes(what)), ...check.unchecked])]

  return {
    last: { ...last, unchecked },
    isScanDue: isNewlyLate || ended.length > 0 || (isSightNew && last.unchecked.length > 0),
    reasons: { lateSources, denials },
  }
}

/** Only the sources that the last scan has seen are known, so an outbox without workers pays nothing for this. */
async function findLateSources(check: VerifyContext, { workerSources = [] }: LastScan): Promise<readonly string[]> {
  const dueBy = check.times().now - LOST_AFTER_MS - MARGIN_MS
  const late: string[] = []
  for (const source of workerSources.slice(0, MAX_SOURCES))
    if (await hasRowDueBy(check.system, source, dueBy).catch(() => false)) late.push(source)
  return late
}

/** Whether the gap is the denial of a ledger that this invocation has read without one. */
function seemsReadable({ recipients, unchecked }: VerifyContext, what: string): boolean {
  return !unchecked.has(what) && recipients.all.some((one) => one.unknown === undefined && deniedText(one) === what)
}

async function withoutMovedRows({ system }: VerifyContext, last: LastScan): Promise<LastScan> {
  const { idle = [], reasons } = last
  const moved: OverdueRow[] = []
  for (const row of idle.slice(0, MAX_SOURCES)) if (!(await isStillDue(system, row).catch(() => true))) moved.push(row)
  if (moved.length === 0) return last

  // An operator may have deleted just that row, so the source's other rows are a new reason to scan.
  const isOther = (source: string): boolean => !moved.some((row) => row.source === source)
  return {
    ...last,
    idle: idle.filter(({ source }) => isOther(source)),
    unchecked: last.unchecked.filter((what) => !moved.map(idleText).includes(what)),
    ...(reasons && { reasons: { ...reasons, lateSources: reasons.lateSources.filter(isOther) } }),
  }
}
