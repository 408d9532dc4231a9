import { omitUndefined } from './members.ts'
import { groupText, pluralize, shellQuote } from './words.ts'

/*
 * The type, summary and words of a held group. The commands, the console and the test kit share them. They are not in
 * `src/ops/holds`, because the test kit does not load the operations.
 */

/**
 * An ordered group that is held: one event became a dead letter, and the later events are parked behind it. `id`,
 * `handler`, `state` and `since` describe its first unfinished event, normally the dead letter.
 */
export type HeldGroup = {
  readonly source?: string
  readonly group?: string
  readonly id: string
  /** Where the event failed, as `consumer/handler`. */
  readonly handler: string
  /** If it is `parked`, the dead letter is already gone but the group was not resumed. Redrive the group to resume it. */
  readonly state?: 'dead' | 'parked' | 'retrying' | 'waiting' | 'running' | 'handled' | 'unknown'
  /** When the event became a dead letter, in epoch milliseconds. */
  readonly since: number
  /** How many events are waiting behind the dead letter. An event that waits for several handlers counts once. */
  readonly parked: number
  /** The handlers for which events are waiting, sorted by name. `worker` stands for all handlers of a worker. */
  readonly handlers: readonly string[]
}

/** One event in one handler. */
type Item = Omit<HeldGroup, 'parked' | 'handlers'>

/** Something that may have a place in a hold. */
type Placed = { readonly hold?: string; readonly position?: number }

/** The `members` of one hold in their order. `head` is the first of them. */
export type ListedHold<Member> = { readonly id: string; readonly head: Member; readonly members: readonly Member[] }

/** A worker's handlers share one outbox row for each event, so they all wait in a held group. */
const WHOLE_WORKER = 'worker'

export function holdsAmong<Member extends Placed>(all: readonly Member[]): readonly ListedHold<Member>[] {
  return [...Map.groupBy(all, ({ hold }) => hold)].flatMap(([id, members]) => {
    const [head] = members.sort((a, b) => (a.position ?? 0) - (b.position ?? 0))
    return id === undefined || head === undefined ? [] : { id, head, members }
  })
}

/** Counts the parked events among `items`. An event that is parked for several handlers counts once. */
export function countParked(items: readonly Pick<Item, 'id' | 'state'>[]): number {
  return new Set(items.flatMap(({ id, state }) => (state === 'parked' ? id : []))).size
}

export function summarizeHold({ head, members }: ListedHold<{ readonly item: Item }>): HeldGroup {
  const { id, handler, since, state, source, group } = head.item
  const parked = members.map(({ item }) => item).filter((item) => item.state === 'parked')
  const handlers = [...new Set(parked.map((item) => item.handler))].sort()
  return { id, handler, since, parked: countParked(parked), handlers, ...omitUndefined({ state, source, group }) }
}

type HoldingRow = Pick<HeldGroup, 'id' | 'source' | 'group'> & { readonly created?: number }

/** Summarizes the hold of a worker's dead row, behind which `parked` rows wait. `handler` is where it has failed. */
export function summarizeWorkerHold(row: HoldingRow, parked: number, handler = WHOLE_WORKER): HeldGroup {
  const { id, source, group, created = 0 } = row
  const names = omitUndefined({ source, group })
  return { id, handler, state: 'dead', since: created, parked, handlers: [WHOLE_WORKER], ...names }
}

export function isOfWorker({ handlers }: HeldGroup): boolean {
  return handlers.includes(WHOLE_WORKER)
}

/** The handlers that wait, in words for a list. */
export function waitingHandlers(hold: HeldGroup): readonly string[] {
  return isOfWorker(hold) ? ['all handlers of the worker'] : hold.handlers
}

/** Such as `shop/mail holds group c-7 of shop: 10 parked events behind 3fa9…, for shop/mail and shop/ship`. */
export function holdText(hold: HeldGroup): string {
  const holds = `${hold.handler} holds ${groupText(hold)}`
  if (hold.parked === 0) return `${holds}: later events will wait behind ${shellQuote(hold.id)}`

  const parked = pluralize(hold.parked, 'parked event')
  const why = hold.state === 'parked' ? ', and no dead letter before them' : ` behind ${shellQuote(hold.id)}`
  const who = hold.handlers.length === 0 ? '' : `, for ${new Intl.ListFormat('en').format(waitingHandlers(hold))}`
  return `${holds}: ${parked}${why}${who}`
}

export const HOW_TO_RELEASE =
  "To release a held group, redrive or discard its dead letter. If that handler only notifies, deploy `onDeadLetter: 'continue'` for it, and redrive"
