import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import { regionOf } from '../../aws/region.ts'
import type { UpdateSpec } from '../../aws/update.ts'
import { type Backoff, retryBackoff } from '../../base/backoff.ts'
import { failureReason } from '../../base/errors.ts'
import { checkShortName } from '../../base/handler-names.ts'
import { omitUndefined } from '../../base/members.ts'
import { checkOptions, checkRange } from '../../base/options.ts'
import { checkBackoff, RANGES } from '../../base/retry-options.ts'
import { type Logger, safeInstruments, type Telemetry } from '../../base/telemetry.ts'
import { decodeBody, withTime } from '../../event/codec.ts'
import type { Event } from '../../event/event.ts'
import { checkName } from '../../event/validate.ts'
import { numberOf, parseRow, type RowImage, textOf } from '../../table/read-row.ts'
import { deadShard, KEEP_RELAYED_SECONDS, type RowKey } from '../../table/row.ts'
import { toDeadLetter } from '../../table/transitions.ts'
import { changeRow, dueRows, type PullTable, type SeenRow, throwUnavailable } from './dynamo-rows.ts'
import { type LifeNote, readPulledRow } from './pulled-row.ts'

/** @deprecated Use `ClaimerOptions`. */
export type PullOptions = {
  readonly source: string
  readonly workerId: string
  readonly leaseSeconds?: number
  readonly maxClaims?: number
  readonly backoff?: Partial<Backoff>
  readonly logger?: Logger
  readonly telemetry?: Telemetry
}

/** @deprecated Use `ClaimedEvent`, which tracks its claim internally. */
export type Hold = {
  readonly key: RowKey
  readonly shard: string
  readonly token: string
  readonly lease: number
  readonly claims: number
}

/** @deprecated Use `ClaimedEvent`. */
export type PulledEvent = Pick<Hold, 'claims' | 'lease'> & {
  readonly event: Event
  readonly note?: LifeNote
  readonly hold: Hold
}

/** @deprecated Use `ClaimedEvent`, whose `fail` method returns whether the failure was stored. */
export type FailOutcome =
  { readonly status: 'retrying'; readonly due: number } | { readonly status: 'dead' } | { readonly status: 'lost' }

/** @deprecated Use `Claimer`. */
export type Puller = {
  readonly source: string
  readonly leaseSeconds: number
  readonly maxClaims: number
  readonly claim: (options?: { readonly limit?: number }) => Promise<readonly PulledEvent[]>
  readonly renew: (claimed: PulledEvent) => Promise<PulledEvent | undefined>
  readonly acknowledge: (claimed: PulledEvent) => Promise<boolean>
  readonly fail: (claimed: PulledEvent, reason: string) => Promise<FailOutcome>
  readonly release: (claimed: PulledEvent, due?: number) => Promise<boolean>
  readonly deadLetter: (claimed: PulledEvent, reason: string, note?: LifeNote) => Promise<boolean>
  /** The table and client settings, which `runPullWorker` needs. */
  readonly table?: PullTable
}

const OPTIONS = {
  source: true,
  workerId: true,
  leaseSeconds: true,
  maxClaims: true,
  backoff: true,
  logger: true,
  telemetry: true,
} satisfies Record<keyof PullOptions, true>
const CLAIMS = { min: 1, max: 100, default: 20, unit: 'claims' }
const LIMIT = { min: 1, max: 100, default: 1, unit: 'events' }

const number = (value: number): AttributeValue => ({ N: String(value) })

/**
 * Implements the legacy `outbox.pull()`. It cannot use `createClaimer`, because its users have no ledger table. So it
 * stores each claim in the outbox row itself, with `due` as the lease expiry.
 */
export function createPuller(table: PullTable, options: PullOptions): Puller {
  checkOptions('pull', options, OPTIONS)
  const source = checkName('source', options.source, 'source')
  const workerId = checkShortName('workerId', options.workerId)
  const leaseSeconds = checkRange('leaseSeconds', options.leaseSeconds, RANGES.leaseSeconds)
  const maxClaims = checkRange('maxClaims', options.maxClaims, CLAIMS)
  const backoff = checkBackoff(options.backoff)
  const { logger, telemetry } = safeInstruments(options)
  const { clock } = table

  const toRelayed = (): UpdateSpec => ({
    set: { expires: number(Math.floor(clock.now() / 1000) + KEEP_RELAYED_SECONDS) },
    remove: ['shard'],
  })

  const markDead = async (row: SeenRow, reason: string, note?: LifeNote): Promise<boolean> => {
    const dead = toDeadLetter(
      { ...row.key, shard: row.shard },
      { shard: deadShard(row.key), reason: failureReason(reason), at: clock.now(), accepted: [] },
    )
    const set = { ...dead.set, ...(note && { note: { S: JSON.stringify(note) } }) }
    if (!(await changeRow(table, row, { ...dead, set }))) return false

    telemetry.count('deadRows')
    logger.error('event became a dead letter', { workerId })
    return true
  }

  const take = async (image: RowImage, region: string): Promise<PulledEvent | undefined> => {
    const reading = parseRow(image, new Set([region]), 'worker')
    if (reading.kind !== 'pending' && reading.kind !== 'malformed') return undefined

    const { key } = reading
    const row = {
      key,
      shard: textOf(image['shard']) ?? '',
      token: textOf(image['token']),
      lease: numberOf(image['due']) ?? 0,
    }
    const { claims = 0, note } = readPulledRow(image, key)
    const content =
      reading.kind === 'pending'
        ? withTime(decodeBody(reading.row.body), reading.row.created ?? clock.now())
        : { ok: false as const, reason: reading.reason }

    if (reading.kind === 'pending' && reading.row.forgotten) await changeRow(table, row, toRelayed())
    else if (!content.ok) await markDead(row, `malformed: ${content.reason}`)
    else if (claims >= maxClaims) await markDead(row, `claimed ${claims} times, and the last lease has ended`)
    else {
      const hold = {
        ...row,
        token: `${workerId} ${clock.id()}`,
        lease: clock.now() + leaseSeconds * 1000,
        claims: claims + 1,
      }
      const set = { token: { S: hold.token }, due: number(hold.lease), claims: number(hold.claims) }
      if (await changeRow(table, row, { set }))
        return { event: content.event, claims: hold.claims, lease: hold.lease, hold, ...omitUndefined({ note }) }
    }
    return undefined
  }

  const answer = async ({ hold }: PulledEvent, change: UpdateSpec): Promise<boolean> =>
    clock.now() < hold.lease && changeRow(table, hold, change).catch(throwUnavailable)
  const deadLetter: Puller['deadLetter'] = async ({ hold }, reason, note) =>
    clock.now() < hold.lease && markDead(hold, reason, note).catch(throwUnavailable)

  return {
    source,
    leaseSeconds,
    maxClaims,
    table,
    deadLetter,
    claim: async (claimOptions = {}) => {
      checkOptions('claim', claimOptions, { limit: true })
      const limit = checkRange('limit', claimOptions.limit, LIMIT)

      const claimed: PulledEvent[] = []
      try {
        const region = table.region ?? (await regionOf(table.client))
        for await (const image of dueRows(table, source)) {
          const one = await take(image, region)
          if (one !== undefined) claimed.push(one)
          if (claimed.length === limit) break
        }
      } catch (error) {
        if (claimed.length === 0) throwUnavailable(error)
      }
      return claimed
    },
    renew: async (claimed) => {
      const lease = clock.now() + leaseSeconds * 1000
      const isOurs = await answer(claimed, { set: { due: number(lease) } })
      return isOurs ? { ...claimed, lease, hold: { ...claimed.hold, lease } } : undefined
    },
    acknowledge: (claimed) => answer(claimed, toRelayed()),
    release: (claimed, due = clock.now()) =>
      answer(claimed, { set: { due: number(due), claims: number(claimed.claims - 1) }, remove: ['token'] }),
    fail: async (claimed, reason) => {
      if (claimed.claims >= maxClaims) return { status: (await deadLetter(claimed, reason)) ? 'dead' : 'lost' }

      const due = clock.now() + retryBackoff(claimed.claims, backoff) * 1000
      const change = { set: { due: number(due), failure: { S: failureReason(reason) } }, remove: ['token'] }
      return (await answer(claimed, change)) ? { status: 'retrying', due } : { status: 'lost' }
    },
  }
}
