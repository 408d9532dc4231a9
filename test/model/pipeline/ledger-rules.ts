import { isDeepStrictEqual } from 'node:util'
import { fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import { FOREVER, type LedgerRow, NEVER, WITHDRAWN } from '../../../src/ledger/format/ledger-row.ts'
import { isDead, isFirstClaim, isGivenUp } from '../../../src/ledger/format/state.ts'
import type { Table } from '../stage/dynamo.ts'
import { type Books, count, roundKey } from './books.ts'
import { MAX_ATTEMPTS } from './plan.ts'

const STATE = ['status', 'token', 'lease', 'attempts', 'runs', 'due', 'changed', 'round', 'failure'] as const
const KEEP_SECONDS = { min: 86_400 * 29.9, max: 86_400 * 30.1 }

export type LedgerRules = {
  /** Longest that two clocks may disagree, ms. */
  readonly skew: number
  readonly nameOf: (id: string) => string
}

/**
 * The state machine of a ledger's row, told of each change as it is made; drawn in `decide-claim.ts`. What may be decided
 * from a clock allows for the clocks' differences.
 */
export function watchLedger(table: Table, books: Books, { skew, nameOf }: LedgerRules): void {
  table.onChange(({ before: old, after: now, at, by }) => {
    if (now === undefined || now.sk?.S?.startsWith('! ')) return
    const before = old === undefined ? undefined : fromItem(old)
    const after = fromItem(now)
    if (after === undefined) return books.breach('a row of the ledger that cannot be read')
    if ((after.letter !== undefined) !== (after.expires === FOREVER))
      books.breach('a letter, and the expiry does not fit')
    // Only a letter was stored or emptied, or an operator's act was noted.
    if (STATE.every((name) => before?.[name] === after[name])) return
    // An operator has stored a copy as a letter. That changes the token, and nothing else of the state.
    const isAdopted = by?.role === 'operator' && before?.letter === undefined && after.letter !== undefined
    if (isAdopted && STATE.every((name) => name === 'token' || before?.[name] === after[name])) return
    if (by?.role === 'operator' && isRedriveMark(before, after))
      return void books.displaced.add(`${after.id} ${after.name}`)
    const wrong = (text: string): void =>
      books.breach(`ledger ${nameOf(after.id)} ${after.name}: ${text} (${stateOf(before)} → ${stateOf(after)})`)
    if (after.token === WITHDRAWN) {
      const isOwn = before !== undefined && isFirstClaim(before) && by?.owns(before.token)
      if (!isOwn || after.attempts > 0) wrong('withdrawn, although it was not the first claim of this process')
      if (after.openKey !== undefined || after.expires * 1000 > at + skew) wrong('withdrawn, but listed or not expired')
      return
    }
    const isClaim = after.token !== before?.token
    const fault = isClaim ? faultOfClaim(before, after, at, skew) : faultOfEnd(before, after)
    const isLastCrash =
      before?.status === 'alone' && before.lease <= at + skew && after.due === NEVER && after.attempts >= MAX_ATTEMPTS
    if (!isClaim && after.status !== 'dead' && !isLastCrash && by?.owns(after.token) !== true)
      wrong(`written by ${by?.name}, whose it is not`)
    if (fault !== undefined) wrong(fault)
    if (isClaim) {
      count(books.claims, roundKey(after))
      // On its way as its process ended: nobody can tell that its handler never ran.
      if (after.status === 'alone' && by !== undefined && (!by.isAlive() || by.isFrozen()))
        count(books.spent, roundKey(after))
      const seconds = after.expires - at / 1000
      if (after.letter === undefined && !(seconds > KEEP_SECONDS.min && seconds < KEEP_SECONDS.max))
        wrong(`expires in ${seconds} s`)
    }
    if (after.status === 'dead') books.displaced.add(`${after.id} ${after.name}`)
    const spent = books.spent.get(roundKey(after)) ?? 0
    if (skew === 0 && Math.min(after.attempts, MAX_ATTEMPTS) > spent)
      wrong(`${after.attempts} attempts, ${spent} runs failed`)
    if (after.attempts > Math.max(MAX_ATTEMPTS, books.claims.get(roundKey(after)) ?? 0))
      wrong('more attempts than runs')
  })
}

/** A redrive marks a row that was given up, or takes its mark back. The row keeps its round and its attempts. */
function isRedriveMark(before: LedgerRow | undefined, after: LedgerRow): boolean {
  const kept = STATE.filter((name) => !['status', 'token', 'due'].includes(name))
  return isGivenUp(before) && isDead(after) && kept.every((name) => before?.[name] === after[name])
}

function faultOfClaim(before: LedgerRow | undefined, after: LedgerRow, at: number, skew: number): string | undefined {
  const lapsed = (time: number): boolean => time <= at + skew
  const isAnew = after.status === 'running' && after.attempts === 0
  if (before === undefined || before.token === WITHDRAWN || before.expires * 1000 <= at - skew)
    return isAnew ? undefined : 'not begun anew'
  const later = after.round > before.round
  if (after.round < before.round) return 'an older round'
  switch (before.status) {
    case 'done':
    case 'dead':
      return later && isAnew ? undefined : `${before.status} in this round, and claimed`
    case 'failed':
      if (later && isAnew) return undefined
      if (before.due === NEVER) return 'given up, and claimed'
      if (!lapsed(before.due)) return 'claimed before it was due'
      return after.status === 'running' && after.attempts === before.attempts
        ? undefined
        : 'attempts changed by a claim'
    case 'running':
    case 'alone': {
      if (!lapsed(before.lease)) return 'claimed under a live lease'
      if (after.status !== 'alone') return 'a lapsed claim was taken over beside others'
      const crashes = before.status === 'alone' ? 1 : 0
      return after.attempts === before.attempts + crashes ? undefined : 'attempts miscounted'
    }
  }
}

/** A write of the claim's owner, or the mark of a dead letter. */
function faultOfEnd(before: LedgerRow | undefined, after: LedgerRow): string | undefined {
  const from = before?.status
  const more = after.attempts - (before?.attempts ?? 0)
  if (after.status === 'dead') {
    if (from !== 'failed') return 'dead without having failed'
    return before?.due === NEVER ? undefined : 'dead before it had given up'
  }
  if (from !== 'running' && from !== 'alone') return 'written after its end'
  if (after.status === 'done') return more === 0 ? undefined : 'done, and attempts changed'
  // The owner may note that its function's time has run out, and nothing else.
  if (from === 'alone' && isDeepStrictEqual({ ...before, outOfTime: after.token, changed: after.changed }, after))
    return undefined
  // The owner of an early claim may confirm it, which changes only the time of the last write.
  if (isFirstClaim(before) && isDeepStrictEqual({ ...before, changed: after.changed }, after)) return undefined
  if (after.status !== 'failed') return 'changed in mid-run'
  if (after.due !== NEVER && after.attempts >= MAX_ATTEMPTS) return 'to run again after its last attempt'
  return more === 0 || more === 1 ? undefined : 'attempts miscounted'
}

function stateOf(entry: LedgerRow | undefined): string {
  return entry === undefined ? 'absent' : `${entry.status} ${entry.attempts}/${MAX_ATTEMPTS} round ${entry.round % 1e7}`
}
