import { checkOptions, HANDLER, inRange, invalidSetting } from '../../base/options.ts'
import { type Event, sha256 } from '../../event/event.ts'
import { checkName } from '../../event/validate.ts'
import { PER_SECOND } from '../pace.ts'
import type { ProgressOptions } from '../progress.ts'
import { checkSeveral, type Several, valuesOf } from '../several.ts'
import type { ScanConsent } from '../store/scan.ts'
import { checkSwitches } from '../switches.ts'
import type { CheckedSystem } from '../system.ts'

export type ReplayOptions = ProgressOptions &
  ScanConsent & {
    /** Only events from this source, or from these. */
    readonly source: string | readonly string[]
    /** Only events of this type, or of these. Default: all types. */
    readonly type?: string | readonly string[]
    /**
     * Only events of this group, or of these. Then no other rows are read, and `onEstimate` is not called. Default: all
     * events.
     */
    readonly group?: string | readonly string[]
    /** Only events created at this time or later, in ms since 1970. Default: all events that still have a row. */
    readonly from?: number
    /**
     * Only events created before this time, in ms since 1970. Default: all, including those written during the replay.
     */
    readonly to?: number
    /**
     * The handlers that run again, as `consumer/handler`. All must belong to one consumer. An unknown name is refused if
     * that consumer's `handlers` are declared. Otherwise it gets a warning.
     */
    readonly handlers?: readonly string[]
    /**
     * Use this instead of `handlers` to get the events in this process, those of a group in order. It is for the
     * handlers of workers, which have no queue, and for filling a new data store. If it throws, the replay stops. Run
     * it again to continue with that event.
     */
    readonly handle?: (event: Event) => unknown
    /**
     * The consumer whose queue gets the events: a `name` in the system's `consumers`. Default: the consumer that has
     * the handlers. You only need it if several have that name in `createConsumer`, or none has recorded it yet.
     */
    readonly consumer?: string
    /**
     * Runs only handlers that have not finished the event. Use it after a queue was purged. Events that the ledger may
     * have forgotten are left out. Default: every handler runs again.
     */
    readonly missing?: boolean
    /**
     * Handlers that have finished an event before write its follow-up events and cancels again. Default: their
     * `ctx.commit` writes only its items.
     */
    readonly withEvents?: boolean
    /**
     * Also sends events that an operator has discarded. Not with `missing`. Default: a handler does not get an event that
     * was discarded for it, unless it had finished that event before.
     */
    readonly withDiscarded?: boolean
    /** Who runs the replay. Recorded. 1–64 printable ASCII characters. */
    readonly by: string
    /** Why. Recorded. 1–128 bytes. */
    readonly reason?: string
    /** Counts the events and sends nothing. It still reads the whole table. */
    readonly dryRun?: boolean
    /** Runs a replay again that has ended. Default: a replay with the same options does nothing and returns `ended`. */
    readonly again?: boolean
    /** Most events per second, 1–1000. Default: 100, so that the consumer can also handle new events. */
    readonly perSecond?: number
    /** Called for each event and each handler that takes its type, also in a dry run. Not with `handle`. */
    readonly onSent?: (sent: ReplayedEvent) => void
    /** Called before the table is read, for each of the `warnings` that is known by then. To stop, abort `signal`. */
    readonly onWarning?: (warning: string) => void
    /**
     * Called before anything is sent, with what will be `repeated`. To stop, abort `signal`. Counting reads the selection
     * once more. Not in a dry run, and not with `missing` or `handle`.
     */
    readonly onCounted?: (repeated: number) => void
  }

export type ReplayedEvent = {
  readonly id: string
  readonly handler: string
  /** Of its ledger row before the replay, such as `handled` or `dead`. `none`: it has no row. `unknown`: not readable. */
  readonly state: string
}

const OPTIONS = {
  source: true,
  type: true,
  group: true,
  from: true,
  to: true,
  handlers: true,
  handle: true,
  consumer: true,
  missing: true,
  withEvents: true,
  withDiscarded: true,
  onSent: true,
  onWarning: true,
  onCounted: true,
  by: true,
  reason: true,
  dryRun: true,
  again: true,
  perSecond: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof ReplayOptions, true>
const MAX_HANDLERS = 20

/** Replays with the same selection have the same name. The name is stored, so an option that is not set adds nothing. */
export function nameOf(options: ReplayOptions): string {
  const { source, type, from, to, handlers = [], consumer, group, withEvents, withDiscarded } = options
  const isPlain = group === undefined && !withEvents && !withDiscarded
  const more = isPlain ? [] : [stored(group), withEvents === true, ...(withDiscarded ? ['discarded'] : [])]
  return sha256(
    JSON.stringify([stored(source), stored(type), from ?? 0, to ?? 0, handlers.toSorted(), consumer ?? '', ...more]),
  )
}

/** The name under which commit cf28da9 stores this replay. Undefined if it is a new one in any case. */
export function formerNameOf(options: ReplayOptions): string | undefined {
  const { source, type, from, to, handlers, group, withEvents, withDiscarded, missing, again } = options
  if (handlers === undefined || group !== undefined || withEvents || withDiscarded || missing || again) return undefined
  return sha256(JSON.stringify([stored(source), stored(type), from ?? 0, to ?? 0, handlers.toSorted()]))
}

/** A list of one is the same selection as its name, and the order of a list does not matter. */
function stored(names: Several | undefined): Several {
  const values = valuesOf(names)
  return values.length > 1 ? values.toSorted() : (values[0] ?? '')
}

/** Each selected group, in each selected source. Empty without `group`. */
export function groupsOf({
  source,
  group,
}: Pick<ReplayOptions, 'source' | 'group'>): readonly { readonly source: string; readonly group: string }[] {
  return valuesOf(source).flatMap((one) => valuesOf(group).map((name) => ({ source: one, group: name })))
}

/** Throws `INVALID_SETTING` for wrong options, before the first request. */
export function checkReplay({ outboxTable }: CheckedSystem, options: ReplayOptions): void {
  checkOptions('replay', options, OPTIONS)
  checkSwitches(options, ['missing', 'withEvents', 'withDiscarded', 'dryRun', 'again'])
  if (outboxTable === undefined) throw invalidSetting('outboxTable', 'must be set: a replay reads events from it')
  const { source, type, group, from, to, handle } = options
  checkSeveral('source', [source].flat(), (name) => checkName('source', name, 'source'))
  checkSeveral('type', type, (name) => checkName('type', name, 'type'))
  checkSeveral('group', group, (name) => checkName('group', name))
  if (options.withDiscarded && options.missing)
    throw invalidSetting(
      'withDiscarded',
      'cannot be combined with `missing`, which only sends events that are not finished',
    )
  inRange('perSecond', options.perSecond, PER_SECOND)
  for (const [path, time] of Object.entries({ from, to })) {
    if (time !== undefined && !(Number.isSafeInteger(time) && time >= 0))
      throw invalidSetting(path, 'must be a whole number of milliseconds since 1970')
  }
  if (from !== undefined && to !== undefined && from > to) throw invalidSetting('from', 'must not be later than `to`')
  if (handle !== undefined) {
    const { handlers, consumer, missing, withEvents } = options
    if (typeof handle === 'function' && [handlers, consumer, missing, withEvents].every((other) => other === undefined))
      return
    throw invalidSetting(
      'handle',
      'must be a function, and cannot be combined with handlers, consumer, missing or withEvents',
    )
  }
  const { handlers = [] } = options
  const named = Array.isArray(handlers) && handlers.every((name) => typeof name === 'string' && HANDLER.test(name))
  if (!named || handlers.length === 0 || handlers.length > MAX_HANDLERS)
    throw invalidSetting('handlers', `must name 1–${MAX_HANDLERS} handlers, each as "consumer/handler"`)
  const names = new Set(handlers.map((name) => name.split('/', 1)[0]))
  if (names.size > 1)
    throw invalidSetting('handlers', 'must all belong to one consumer, because its queue gets the events')
}
