import { pluralize } from '../base/words.ts'
import { rowKey } from '../table/row.ts'
import { timerRowKey } from '../table/timer-row.ts'
import { type Call, type Draft, groupOf } from './call.ts'
import { SPLIT_ADVICE, tooManyActions } from './check-transaction.ts'
import { originOf } from './commit.ts'
import { isOwnTimer } from './timers.ts'

/*
 * Does a call fit into the 100 actions of a transaction?
 *
 *   each write, event, and cancel of a key      1
 *   the key of an event that joins its group    1, for the row that reserves the key
 *   each group with `auto` numbers              1, for a check that is sent only around midnight UTC
 *   each named timer                            2, for its pointer and its previous event, if it has one
 *
 * An action that is not always sent counts anyway. Otherwise a call could fit at one time, and fail at another.
 */

/** https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/transaction-apis.html */
const MAX_ACTIONS = 100
const TIMER_ACTIONS = 2
/** A page of a handler updates the event's ledger row, and lists its events in another item. */
const PAGE_GUARDS = 2

/**
 * Throws `INVALID_TRANSACTION` if the call cannot fit. That saves reading its groups and timers, of which one request
 * could not read more than 100 either.
 */
export function checkCountBeforeReads(call: Call): void {
  const guards = call.request.guards?.length ?? 0
  // A handler's restart of its own timer is dropped if another caller has changed that timer since.
  const uncertain = call.timers.some((timer) => isOwnTimer(call, timer)) ? TIMER_ACTIONS : 0
  checkCount(call, guards, totalOf(countByKind(call, guards)) - uncertain)
}

/** Throws `INVALID_TRANSACTION` if `count` is too high. It includes the ledger's `guards`. */
export function checkCount(call: Call, guards: number, count: number): void {
  if (count <= MAX_ACTIONS) return

  const kinds = countByKind(call, guards)
  const sum = kinds.map(([actions, kind]) => `${actions} for ${kind}`).join(' + ')
  const limit = `A transaction can have at most ${MAX_ACTIONS}${describeRoom(call)}`
  throw tooManyActions(`${sum} = ${totalOf(kinds)} actions. ${limit}. ${SPLIT_ADVICE[originOf(call.request)]}`)
}

type KindCount = readonly [actions: number, kind: string]

const totalOf = (kinds: readonly KindCount[]): number => kinds.reduce((sum, [actions]) => sum + actions, 0)

function countByKind({ request, drafts, cancels }: Call, guards: number, writes = request.writes.length): KindCount[] {
  const keys = new Set(cancels.flatMap((cancel) => ('timer' in cancel ? [] : rowKey(cancel).pk)))
  const cleared = new Set(cancels.flatMap((cancel) => ('timer' in cancel ? timerRowKey(cancel).pk : [])))
  const groups = new Set(drafts.filter(({ event }) => event.sequence === 'auto').map(groupOf))
  const count = (has: (event: Draft['event']) => boolean): number => drafts.filter(({ event }) => has(event)).length

  const kinds: KindCount[] = [
    [writes, 'writes'],
    [drafts.length, 'events'],
    [groups.size, 'their groups'],
    [count(({ key, sequence }) => key !== undefined && sequence !== undefined), 'their keys'],
    [count(({ timer }) => timer !== undefined) * TIMER_ACTIONS, 'their timer names'],
    [keys.size + cleared.size * TIMER_ACTIONS, 'cancels'],
    [guards, 'the ledger'],
  ]
  return kinds.filter(([actions]) => actions > 0)
}

/** Says how many of the call's events fit. If there are writes for each event, they shrink with the events. */
function describeRoom(call: Call): string {
  const { request, drafts } = call
  const isPage = originOf(request) !== 'producer'
  const writesEach = Math.floor(request.writes.length / drafts.length)
  const fits = (events: number): boolean => {
    const writes = request.writes.length - (drafts.length - events) * writesEach
    const fewer = { ...call, drafts: drafts.slice(0, events) }
    return totalOf(countByKind(fewer, isPage ? PAGE_GUARDS : 0, writes)) <= MAX_ACTIONS
  }

  let room = Math.min(drafts.length, MAX_ACTIONS)
  while (room > 0 && !fits(room)) room -= 1
  if (room === 0) return ''

  const each = writesEach === 0 ? '' : `, with ${pluralize(writesEach, 'write')} each`
  return `, so ${isPage ? 'a page' : 'it'} has room for ${pluralize(room, 'such event')}${each}`
}
