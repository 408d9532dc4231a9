import { inspect } from 'node:util'
import { sha256 } from '../../event/event.ts'
import type { ClientWrite } from '../item-forms.ts'

/**
 * The writes of one call, in a form that recognizes its retry. A retry computes its timestamps and TTLs again, so `hash`
 * leaves out everything that looks like a time. `times` and `calledAt` are in epoch milliseconds.
 */
export type Fingerprint = { readonly hash: string; readonly times: readonly number[]; readonly calledAt: number }

const WHOLE = {
  sorted: true,
  depth: 100,
  maxArrayLength: null,
  maxStringLength: null,
  customInspect: false,
  compact: false,
} as const

/** A time in ISO format, epoch milliseconds or epoch seconds. */
const TIME = /\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)|\b\d{13}\b|\b\d{10}(?:\.\d+)?\b/g
const TOLERANCE_MS = 30_000
/** Ten years. A number beyond that is more likely an id or an amount than a time. */
const MAX_AHEAD_MS = 3653 * 86_400_000

/** The order of the writes and of their attributes does not matter. */
export function fingerprintOf(writes: readonly ClientWrite[], calledAt: number): Fingerprint {
  const parts = writes
    .map((write) => inspect(write, WHOLE))
    .sort()
    .map((text) => ({ hash: sha256(text.replace(TIME, '<time>')), times: (text.match(TIME) ?? []).map(epochMs) }))
    .sort((a, b) => a.hash.localeCompare(b.hash))
  return { hash: sha256(parts.map(({ hash }) => hash).join()), times: parts.flatMap(({ times }) => times), calledAt }
}

/** Whether the writes are the same, except for times that are equally far ahead of their calls. */
export function areSameWrites(one: Fingerprint, other: Fingerprint): boolean {
  const isAlike = (time: number, n: number): boolean => {
    const otherTime = other.times[n] ?? Number.NaN
    if (Object.is(time, otherTime)) return true

    const aheadMs = time - one.calledAt
    const isRelative = aheadMs > -TOLERANCE_MS && aheadMs < MAX_AHEAD_MS + TOLERANCE_MS
    return isRelative && Math.abs(aheadMs - (otherTime - other.calledAt)) < TOLERANCE_MS
  }

  return one.hash === other.hash && one.times.every(isAlike)
}

function epochMs(time: string): number {
  if (time.includes('T')) return Date.parse(time)
  return Number(time) * (/^\d{13}$/.test(time) ? 1 : 1000)
}
