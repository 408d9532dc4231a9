import { formatDuration, formatTime } from '../../format.ts'
import type { DeliveredRow } from '../../store/row-event.ts'
import type { Relays } from './read-relays.ts'

/** The replayed rows that got one value of `keepRelayed`, and when the first and the last of them were sent. */
type Period = {
  readonly region: string | undefined
  readonly keepMs: number
  readonly from: number
  readonly until: number
}

/**
 * A row keeps the TTL that it got when it was sent. After `keepRelayed` was lowered, newer rows therefore expire before
 * older ones. This detects a replayed row that has outlived a later, shorter retention.
 */
export function watchRetention(isNamed: boolean): {
  readonly notice: (row: DeliveredRow) => void
  readonly warning: (readRelays: () => Promise<Relays>, now: number) => Promise<string | undefined>
} {
  const periods = new Map<string, Period>()
  return {
    notice: ({ region, sent, expiresAt }) => {
      if (sent === undefined || expiresAt === undefined) return
      const keepMs = expiresAt - sent.at
      const name = `${region} ${keepMs}`
      const { from = sent.at, until = sent.at } = periods.get(name) ?? {}
      periods.set(name, { region, keepMs, from: Math.min(from, sent.at), until: Math.max(until, sent.at) })
    },
    warning: async (readRelays, now) => {
      if (periods.size === 0) return undefined

      const { all: relays } = await readRelays()
      const seen = [...periods.values()]
      const current = relays.flatMap(({ region, keepSeconds }): Period[] =>
        keepSeconds === undefined ? [] : [{ region, keepMs: keepSeconds * 1000, from: now, until: now }],
      )
      const lowered = [...seen, ...current].filter((later) => seen.some((old) => hasOutlived(old, later, now)))
      if (lowered.length === 0) return undefined

      const keepMs = Math.min(...lowered.map((one) => one.keepMs))
      return `keepRelayed was lowered to ${formatDuration(keepMs)}, and this replay includes older events. Newer rows may be gone, so a handler can end with an old state. To leave the older events out, ${isNamed ? 'name only events' : 'set --from'} later than ${formatTime(now - keepMs)}.`
    },
  }
}

function hasOutlived(old: Period, later: Period, now: number): boolean {
  const isLowered = later.region === old.region && later.until > old.from && later.keepMs < old.keepMs
  return isLowered && old.from + later.keepMs <= now
}
