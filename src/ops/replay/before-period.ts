import { isFifo } from '../../base/queue-urls.ts'
import { isActive, wasHandled } from '../../ledger/format/state.ts'
import { readEventWithResolutions } from '../../ledger/operations/dynamo-verify.ts'
import type { RowImage } from '../../table/read-row.ts'
import { createEarlierCheck, type EarlierEvent, NO_FINDING } from '../resend/earlier-events.ts'
import type { HandlerRow } from '../store/read-handlers.ts'
import { type DeliveredRow, deliveredRow, identityOf } from '../store/row-event.ts'
import { queueName } from '../store/sqs-queues.ts'
import { type CheckedSystem, consumerPart } from '../system.ts'
import { historyOf } from '../wiring/version-history.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { wasSentTo } from './routed.ts'
import type { ReplayOptions } from './selection/replay-options.ts'
import { fitsReplay } from './selection/select-row.ts'

/*
 * Applies the rule of earlier-events.ts to `replay --missing --from`. Which events from before the period count as
 * unfinished? The first rule that applies decides.
 *
 *   1. A replay without the period would not send it.                                   no
 *   2. An operator has accepted its loss.                                               no
 *   3. The handler had run before the event was sent.                                   yes
 *   4. Another handler is still at it, or it reached the queue and left no trace.       yes
 *   5. Otherwise, it is from before the handler's time.                                 no
 *
 * Rule 5 lets a new or renamed handler begin at its deployment. Rule 4 is needed because the ledger knows only a
 * handler's first run, and its very first events can be lost too.
 */

/** The ledger rows of the selected handlers for one event, and the handlers to which `--missing` would send it. */
export type ReadMissing = (
  row: DeliveredRow,
) => Promise<{ readonly rows: readonly HandlerRow[]; readonly missing: readonly string[] }>

/** Returns a function that tells whether an event must be kept as `earlier` for these handlers. */
export function createPeriodCheck(
  system: CheckedSystem,
  consumer: WiredConsumer,
  options: ReplayOptions,
  readMissing: ReadMissing,
): (row: DeliveredRow, handlers: readonly string[]) => Promise<boolean> {
  const { from, ...anyTime } = options
  const mayReorder = from !== undefined && options.events === undefined && isFifo(consumer.queueUrl)
  if (!mayReorder || options.outOfOrder) return async () => false

  const inspect = async (image: RowImage): Promise<EarlierEvent> => {
    const row = deliveredRow(image, options)
    if (typeof row === 'string') return NO_FINDING

    const { rows, missing } = await readMissing(row)
    const isOutside = fitsReplay(image, anyTime) && !fitsReplay(image, options)
    const isLeftBehind = isOutside && missing.length > 0 && (await isOwed(consumer, row, missing))
    const handled = rows.filter(({ own }) => wasHandled(own)).map(({ name }) => name)
    const tooNew = isOutside ? missing.filter((name) => row.first < firstRun(consumer, name)) : []
    return { isLeftBehind, handledBy: [...handled, ...tooNew] }
  }

  const followsEarlier = createEarlierCheck(system)
  return (key, handlers) =>
    followsEarlier({
      key,
      receiver: consumer.queueUrl,
      handlers,
      inspect: (images) => Promise.all(images.map(inspect)),
    })
}

/** Rules 2 to 5. */
async function isOwed(consumer: WiredConsumer, row: DeliveredRow, handlers: readonly string[]): Promise<boolean> {
  const { id, type } = identityOf(row)
  const { ledger, queueUrls, manifests = [] } = consumer
  const { accepted, ledgerEntries } = await readEventWithResolutions(ledger, id, queueUrls.map(queueName))
  if (accepted !== undefined) return false
  if (handlers.some((name) => firstRun(consumer, name, type) <= row.first)) return true

  const consumers = new Set(handlers.map(consumerPart))
  const own = ledgerEntries.filter(({ name }) => consumers.has(consumerPart(name)))
  if (own.length > 0) return own.some((entry) => isActive(entry.row))
  return wasSentTo(row, consumer) && historyOf({ manifests }).ofType(type).ignoredUntil < row.first
}

/** When a version with this handler first ran, in epoch milliseconds. Infinity if none has. Default: for any type. */
function firstRun({ manifests = [] }: WiredConsumer, handler: string, type?: string): number {
  const { handlers } = historyOf({ manifests }).ofType(type)
  return handlers.find(({ name }) => name === handler)?.from ?? Number.POSITIVE_INFINITY
}
