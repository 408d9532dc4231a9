import { omitUndefined } from '../../base/members.ts'
import { uniqueId } from '../../event/event.ts'
import { bodyOf, keyOf, type RowImage, textOf } from '../../table/read-row.ts'
import { type RowKey, rowNames } from '../../table/row.ts'
import { type DeliveredRow, eventIn } from '../store/row-event.ts'
import { namesOf } from '../stored-messages/dead-item.ts'
import { undefinedIfEmpty } from '../unchecked.ts'
import { isLeftOut, type ListedEvent, type NotSent } from './replay-summary.ts'
import { MAX_EVENTS } from './selection/event-list.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

type Listing = {
  readonly sent: (row: DeliveredRow, handlers: readonly string[], noFollowUp: boolean) => void
  readonly notSent: (row: DeliveredRow, handlers: readonly string[], because: NotSent) => void
  /** Lists a row that no handler can get. */
  readonly notDelivered: (image: RowImage, because: NotSent) => void
  readonly events: () => readonly ListedEvent[] | undefined
}

/**
 * Collects the `events` of a replay's result: all named events, or else the first that a dry run would send. A dry run
 * lists those without a follow-up first.
 */
export function createListing({ events: named, dryRun, handlers: all = [] }: ReplayOptions): Listing {
  const events: ListedEvent[] = []
  const marked: ListedEvent[] = []
  const notSent = (row: Row, handlers: readonly string[], because: NotSent): void => {
    if (named) events.push({ ...identify(row), handlers, outcome: isLeftOut(because) ? 'left' : 'skipped', because })
  }

  return {
    sent: (row, handlers, noFollowUp) => {
      if (dryRun && noFollowUp && marked.length < MAX_EVENTS)
        marked.push({ ...identify(row), handlers, outcome: 'planned', noFollowUp })
      else if (named || (dryRun && events.length < MAX_EVENTS))
        events.push({ ...identify(row), handlers, outcome: dryRun ? 'planned' : 'sent' })
    },
    notSent,
    notDelivered: (image, because) => {
      const key = named && keyOf(image)
      if (!key) return
      const { id, type, body } = image
      notSent({ ...key, id: textOf(id), type: textOf(type), body: bodyOf(body) }, all, because)
    },
    events: () => undefinedIfEmpty([...marked, ...events].slice(0, named ? undefined : MAX_EVENTS)),
  }
}

type Row = RowKey & { readonly [Field in 'id' | 'type' | 'body']?: string | undefined }

function identify(row: Row): Omit<ListedEvent, 'handlers' | 'outcome'> {
  const event = eventIn(row.body)
  if (event !== undefined) return { id: uniqueId(event), ...namesOf(event) }
  return { ...omitUndefined({ id: row.id, type: row.type }), ...rowNames(row) }
}
