import { isFifo } from '../../base/queue-urls.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { groupHash } from '../../ledger/format/open-index.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { plannedWait } from '../planned-waits.ts'
import { openEntries } from '../store/open-lists.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import { consumerOf } from '../wiring/consumer-of.ts'
import { receiverOf } from '../wiring/namesakes.ts'
import type { DeadItem } from './dead-item.ts'
import type { DeadLetter } from './stored-letters.ts'

/** An event that is waiting in a queue, and the handler that deferred it. */
export type WaitingEvent = { readonly id: string; readonly handler: string }

/**
 * Creates a check for a possible deadlock. A redriven event A joins the end of its FIFO group. Suppose that a handler
 * keeps deferring event B of that group until A is handled. B is ahead of A in the queue, so neither can finish. The
 * check returns such an event B.
 *
 * The waiting events of each ledger are listed once and cached. With `byGroup`, only the groups that are checked are
 * listed.
 */
export function createWaitCheck(
  system: CheckedSystem,
  byGroup: boolean,
): (item: DeadItem, letter?: DeadLetter) => Promise<WaitingEvent | undefined> {
  const lists = new Map<string, Promise<ReadonlyMap<string, readonly OpenEntry[]>>>()
  const read = async (ledger: LedgerTable, group: Parameters<typeof groupHash>[0] | undefined) => {
    const waiting: OpenEntry[] = []
    for await (const entry of openEntries(ledger, { list: 'retrying', group }, new Set()))
      if (entry.state === 'waiting') waiting.push(entry)
    return Map.groupBy(waiting, (entry) => entry.groupHash)
  }

  return async (item, letter) => {
    const { source, group } = item
    const names = source === undefined || group === undefined ? undefined : { source, group }
    const hash = letter?.groupHash ?? (names && groupHash(names))
    if (hash === undefined || item.handler === 'worker') return undefined

    for (const ledger of letter === undefined ? ledgers(system) : [letter.ledger]) {
      const only = byGroup ? names : undefined
      const key = `${ledger.tableName} ${only && hash}`
      if (!lists.has(key)) lists.set(key, read(ledger, only))

      const receiver = letter?.consumer && receiverOf(system.consumers, letter.consumer, letter.name, item.type)
      const blocks = ({ id, name }: OpenEntry): boolean => {
        const queueUrl = consumerOf(system, { ledger, name })?.queueUrl
        const isInQueue = queueUrl !== undefined && queueUrl === (receiver?.queueUrl ?? queueUrl)
        return isInQueue && isFifo(queueUrl) && !(id === item.id && name === item.handler)
      }
      const waiting = (await lists.get(key))?.get(hash)?.filter(blocks) ?? []

      // An event that waits for a rate limit, or between the pages of a paginated handler, continues by itself. It
      // cannot cause a deadlock, but its wait in another handler can.
      for (const entry of waiting) {
        const [row] = await readRows(ledger, [entry])
        if (!(row && plannedWait(row))) return { id: entry.id, handler: entry.name }
      }
    }

    return undefined
  }
}
