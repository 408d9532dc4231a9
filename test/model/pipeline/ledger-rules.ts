import { isDeepStrictEqual } from 'node:util'
import { fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import { type LedgerRow, NEVER_DUE, NEVER_EXPIRES, WITHDRAWN } from '../../../src/ledger/format/ledger-row.ts'
import { isDead, isFirstClaim, isGivenUp, openState } from '../../../src/ledger/format/state.ts'
import type { Table } from '../simulator/dynamo.ts'
import { count, type Observations, roundKey } from './observations.ts'
import { MAX_ATTEMPTS } from './plan.ts'

const STATE = ['status', 'token', 'lease', 'attempts', 'runs', 'due', 'changed', 'round', 'failure'] as const
const KEEP_SECONDS = { min: 86_400 * 29.9, max: 86_400 * 30.1 }

export type LedgerRules = {
  /** The maximum clock skew of a consumer, in milliseconds. */
  readonly skew: number
  readonly nameOf: (id: string) => string
}

/**
 * Checks every change of a ledger row against the rules for claims, attempts and expiry, which `decide-claim.ts`
 * implements. The checks of leases and due times allow for clock skew.
 */
export function watchLedger(table: Table, observations: Observations, { skew, nameOf }: LedgerRules): void {
  table.onChange(({ before: old, after: now, at, by }) => {
    if (now === undefined || now.sk?.S?.startsWith('! ')) return
    const before = old === undefined ? undefined : fromItem(old)
    const after = fromItem(now)
    if (after === undefined) return observations.violation('a ledger row was written in a format that cannot be parsed')
    if ((after.letter !== undefined) !== (after.expires === NEVER_EXPIRES))
      observations.violation(
        `${nameOf(after.id)} ${after.name}: a ledger row must expire if and only if it has no stored message`,
      )
    // The row's state is unchanged, as when a write only stores or removes a message, or records an operator's action.
    if (STATE.every((name) => before?.[name] === after[name])) return
    // An operator's command may store a message from the DLQ in the ledger. Of the state, that changes only the token.
    const isAdopted = by?.role === 'operator' && before?.letter === undefined && after.letter !== undefined
    if (isAdopted && STATE.every((name) => name === 'token' || before?.[name] === after[name])) return
    if (by?.role === 'operator' && isRedriveMark(before, after))
      return void observations.displaced.add(`${after.id} ${after.name}`)
    const wrong = (text: string): void =>
      observations.violation(
        `ledger row ${nameOf(after.id)} ${after.name}: ${text} (${stateOf(before)} → ${stateOf(after)})`,
      )
    if (after.token === WITHDRAWN) {
      const isOwn = before !== undefined && isFirstClaim(before) && by?.owns(before.token)
      if (!isOwn || after.attempts > 0)
        wrong('a claim was withdrawn, which only its owner may do, and only for the first claim of a row')
      if (after.openKey !== undefined || after.expires * 1000 > at + skew)
        wrong('a withdrawn claim must look like a missing row, but it is still in the index or has not expired')
      return
    }
    if (after.token !== before?.token && after.position !== undefined && after.status === 'failed') {
      const isSameRound = before !== undefined && before.token !== WITHDRAWN && before.round === after.round
      if (after.round < (before?.round ?? 0)) wrong('parking lowered the round')
      if (isSameRound ? after.attempts !== before.attempts : openState(after) !== 'parked' || after.attempts > 0)
        wrong('parking must keep the attempts of a round, and begin a new round with none')
      return
    }
    const isClaim = after.token !== before?.token
    const fault = isClaim ? faultOfClaim(before, after, at, skew) : faultOfEnd(before, after)
    const isLastCrash =
      before?.status === 'alone' &&
      before.lease <= at + skew &&
      after.due === NEVER_DUE &&
      after.attempts >= MAX_ATTEMPTS
    if (!isClaim && after.status !== 'dead' && !isLastCrash && by?.owns(after.token) !== true)
      wrong(`${by?.name} changed the row, although another process owns the claim`)
    if (fault !== undefined) wrong(fault)
    if (isClaim) {
      count(observations.claims, roundKey(after))
      // The claim arrived after its process crashed or froze. To other processes, that looks like a crash of the
      // handler, so it may use up an attempt.
      if (after.status === 'alone' && by !== undefined && (!by.isAlive() || by.isFrozen()))
        count(observations.spent, roundKey(after))
      const seconds = after.expires - at / 1000
      if (after.letter === undefined && !(seconds > KEEP_SECONDS.min && seconds < KEEP_SECONDS.max))
        wrong(`the claim set a TTL of ${seconds} s; expected 30 days`)
    }
    if (after.status === 'dead') observations.displaced.add(`${after.id} ${after.name}`)
    const spent = observations.spent.get(roundKey(after)) ?? 0
    if (skew === 0 && Math.min(after.attempts, MAX_ATTEMPTS) > spent)
      wrong(`${after.attempts} attempts are used up, but the handler itself failed or crashed only ${spent} times`)
    if (after.attempts > Math.max(MAX_ATTEMPTS, observations.claims.get(roundKey(after)) ?? 0))
      wrong('the row counts more attempts than it had claims in this round')
  })
}

/**
 * Whether the change only marks a dead letter as redriven, or undoes that. The round and the attempts stay the same.
 */
function isRedriveMark(before: LedgerRow | undefined, after: LedgerRow): boolean {
  const kept = STATE.filter((name) => !['status', 'token', 'due'].includes(name))
  return isGivenUp(before) && isDead(after) && kept.every((name) => before?.[name] === after[name])
}

function faultOfClaim(before: LedgerRow | undefined, after: LedgerRow, at: number, skew: number): string | undefined {
  const lapsed = (time: number): boolean => time <= at + skew
  const isAnew = after.status === 'running' && after.attempts === 0
  if (before === undefined || before.token === WITHDRAWN || before.expires * 1000 <= at - skew)
    return isAnew ? undefined : 'the claim of a new or expired row must have the status running and 0 attempts'
  const later = after.round > before.round
  if (after.round < before.round) return 'a claim lowered the round, so an outdated message could run again'
  switch (before.status) {
    case 'done':
    case 'dead':
      return later && isAnew
        ? undefined
        : `a ${before.status} row was claimed without starting a new round with 0 attempts`
    case 'failed':
      if (later && isAnew) return undefined
      if (before.due === NEVER_DUE) return 'a row with no retries left was claimed without starting a new round'
      if (!lapsed(before.due)) return 'a failed row was claimed before its retry was due'
      return after.status === 'running' && after.attempts === before.attempts
        ? undefined
        : 'the claim for a retry must set the status running and keep the attempt count'
    case 'running':
    case 'alone': {
      if (!lapsed(before.lease)) return 'the row was claimed before the lease of the previous claim had expired'
      if (after.status !== 'alone')
        return 'an expired claim suggests a crash, but the new claim is not isolated (status alone)'
      const crashes = before.status === 'alone' ? 1 : 0
      return after.attempts === before.attempts + crashes
        ? undefined
        : `taking over this expired claim must add ${crashes} to the attempts; only a crash in isolation counts`
    }
  }
}

/**
 * Checks a write that keeps the fencing token, such as storing a result or marking the row as dead. Returns what is
 * wrong with it, or undefined.
 */
function faultOfEnd(before: LedgerRow | undefined, after: LedgerRow): string | undefined {
  const from = before?.status
  const more = after.attempts - (before?.attempts ?? 0)
  if (after.status === 'dead') {
    if (from !== 'failed') return 'the row was marked as dead, which is allowed only from the status failed'
    return before?.due === NEVER_DUE ? undefined : 'the row was marked as dead while a retry was still scheduled'
  }
  if (from !== 'running' && from !== 'alone')
    return 'the row was changed without a new claim after its result was stored'
  if (after.status === 'done')
    return more === 0 ? undefined : 'storing a success changed the attempt count, which only a failure may do'
  // The owner of an isolated claim may record that its invocation ran out of time, if it changes nothing else.
  if (from === 'alone' && isDeepStrictEqual({ ...before, outOfTime: after.token, changed: after.changed }, after))
    return undefined
  // The owner of an early claim may confirm it, which changes only the time of the last write.
  if (isFirstClaim(before) && isDeepStrictEqual({ ...before, changed: after.changed }, after)) return undefined
  if (after.status !== 'failed') return 'a claimed row was changed by a write that is neither a result nor a new claim'
  if (after.due !== NEVER_DUE && after.attempts >= MAX_ATTEMPTS)
    return 'a retry was scheduled, although all attempts are used up'
  return more === 0 || more === 1 ? undefined : `one failure changed the attempt count by ${more}; expected 0 or 1`
}

function stateOf(entry: LedgerRow | undefined): string {
  return entry === undefined ? 'absent' : `${entry.status} ${entry.attempts}/${MAX_ATTEMPTS} round ${entry.round % 1e7}`
}
