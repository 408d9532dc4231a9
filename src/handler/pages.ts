import { OutboxError } from '../base/errors.ts'
import type { Claim } from '../ledger/decide-claim.ts'
import { cursorOf } from '../ledger/state.ts'
import type { Job } from './jobs.ts'
import type { Task } from './task.ts'

const MAX_CURSOR_BYTES = 8192
/** A key of DynamoDB can have bytes, or a number that JavaScript reads as a bigint. JSON has neither. */
const BYTES = '\u0000bytes'
const BIGINT = '\u0000bigint'

/** The `next` of a commit as it is stored: equal values have equal text. Undefined for the last page. Throws `INVALID_USE`. */
export function cursorText(next: unknown, claim: Claim): string | undefined {
  if (next === undefined || next === null || next === false || next === '') return undefined
  const text = toJson(next)
  const bytes = Buffer.byteLength(text)
  if (bytes > MAX_CURSOR_BYTES)
    throw refused(`has ${bytes} bytes as JSON, and can have ${MAX_CURSOR_BYTES}. Pass only where the next page begins`)
  if (text === cursorOf(claim.row))
    throw refused('equals ctx.cursor, so this page would repeat without end. Begin each page at ctx.cursor')
  return text
}

function toJson(next: unknown): string {
  try {
    return JSON.stringify(next, function (this: Record<string, unknown>, name, value: unknown) {
      const own = this[name]
      if (own instanceof Uint8Array) return { [BYTES]: Buffer.from(own).toString('base64') }
      if (typeof own === 'bigint') return { [BIGINT]: String(own) }
      if (
        typeof value === 'function' ||
        typeof value === 'symbol' ||
        (typeof value === 'number' && !Number.isFinite(value))
      )
        throw new TypeError()
      if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
      // A Map, a promise or an instance of a class would come back as something else.
      if (Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) !== null) throw new TypeError()
      return Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))
    })
  } catch {
    throw refused(
      'must be JSON or a key of DynamoDB: text, finite numbers, bigints, bytes, and plain objects and arrays of them',
    )
  }
}

function refused(rule: string): OutboxError {
  return new OutboxError('INVALID_USE', `Nothing was written: \`next\` ${rule}.`, { details: { path: 'next' } })
}

/** Reverses {@link cursorText}. */
export function parseCursor(text: string): unknown {
  return JSON.parse(text, (_, value) => {
    if (typeof value?.[BYTES] === 'string') return new Uint8Array(Buffer.from(value[BYTES], 'base64'))
    return typeof value?.[BIGINT] === 'string' ? BigInt(value[BIGINT]) : value
  })
}

/** SQS moves a message to the dead-letter queue after 1,000 receives, without a letter. */
const MAX_RECEIVES = 500
const MAX_PAGES = 100_000

/** Why an event with more pages must become a dead letter now. Undefined if it may go on. */
export function whyPagesEnd({ arrival: { receiveCount = 1 } }: Task, { row, round }: Claim): string | undefined {
  const paged = cursorOf(row) === undefined ? undefined : row?.paged
  if (paged === undefined) return undefined
  const advice = `Redrive it, and it goes on with page ${paged.count + 1}`
  if (paged.round === round && paged.inRound >= MAX_PAGES) return `it has more than ${MAX_PAGES} pages. ${advice}`
  if (receiveCount <= MAX_RECEIVES || receiveCount === paged.receives) return undefined
  return `its message was received ${MAX_RECEIVES} times before the last page. ${advice}. Under a rate limit with a backlog, each page takes a receive`
}

/**
 * If a handler of an event has more pages: the jobs that run next. Others run in between when they are due. `plan` must read
 * the event anew, because the last page may have changed it.
 */
export function dueBetweenPages(
  outcomes: ReadonlyMap<string, { readonly status: string; readonly due?: number; readonly because?: string }>,
  now: number,
  plan: () => readonly Job[],
): readonly Job[] {
  if (![...outcomes.values()].some(({ because }) => because === 'page')) return []
  return plan().filter(({ name }) => {
    const { because, due = 0 } = outcomes.get(name) ?? {}
    return because === 'page' || (because && due <= now)
  })
}
