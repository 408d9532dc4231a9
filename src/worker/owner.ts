import { retryBackoff } from '../base/backoff.ts'
import { invalidSetting } from '../base/options.ts'
import { withinTime } from '../base/within-time.ts'
import { reportUnavailable } from '../handler/result/ledger-writes.ts'
import type { NameSwap, SourceTaker } from '../ledger/manifests/dynamo-worker-names.ts'
import { type LedgerUnavailable, unavailable, wasDenied } from '../ledger/store/unavailable.ts'
import type { WorkerTable } from './table.ts'

/* All processes on a source share one backlog, so two names would each miss some events. The ledger stores the owner. */

type Names = Pick<SourceTaker, 'name' | 'formerName'>

const TIMEOUT_MS = 5000
const TIMED_OUT: LedgerUnavailable = { status: 'unavailable', reason: 'TimeoutError' }
const BACKOFF = { firstSeconds: 1, capSeconds: 5 }

const UNCHECKED = 'cannot check whether another worker owns this source; allow dynamodb:UpdateItem on the ledger'

/**
 * Makes a worker the owner of its source. Throws `INVALID_SETTING` if another name owns it. While the ledger is
 * unavailable, it tries again until `stop` aborts. Returns false if the name could not be checked.
 */
export async function takeSource(table: WorkerTable, names: Names, stop: AbortSignal): Promise<boolean> {
  for (let tries = 1; !stop.aborted; tries += 1) {
    const swap = await withinTime(table.clock, TIMEOUT_MS, swapName(table, names), () => TIMED_OUT)
    if (swap.status === 'refused') throw ownedByAnother(table.source, names.name, swap.previous)
    if (swap.status !== 'unavailable') return true
    // A worker can handle events without this permission.
    if (wasDenied(swap)) {
      table.logger.warn(UNCHECKED, { worker: names.name })
      return false
    }

    reportUnavailable(table, swap, {})
    await table.clock.sleep(retryBackoff(tries, BACKOFF) * 1000, stop).catch(() => {})
  }
  return false
}

/**
 * Makes a claimer the owner of its source, unless its own worker is. Throws `INVALID_SETTING` if another name owns it.
 * Returns false if the ledger is unavailable, so that the next claim must try again.
 */
export async function takeSourceAsClaimer(table: WorkerTable, name: string): Promise<boolean> {
  const swap = await swapName(table, { name })
  if (swap.status === 'unavailable') {
    if (wasDenied(swap)) table.logger.warn(UNCHECKED, { worker: name })
    else reportUnavailable(table, swap, { handler: name })
    return wasDenied(swap)
  }

  const { status, previous = consumerOf(name) } = swap
  if (status === 'stored' || previous === consumerOf(name)) return true
  const [consumer, handler] = previous.split('/')
  const names = `consumer: '${consumer}'${handler === undefined ? '' : ` and handler: '${handler}'`}`
  throw invalidSetting(
    'consumer',
    `and handler are "${name}", but "${previous}" owns the source ${JSON.stringify(table.source)}, and each event reaches only one of them. Do the work of both in one place. If this claimer replaces the other, set ${names}. To free the source instead, see "Write your own polling loop" in docs/guides/workers.md`,
  )
}

function swapName(
  { ledger, tableName, source }: WorkerTable,
  { name, formerName }: Names,
): Promise<NameSwap | LedgerUnavailable> {
  return ledger.swapWorkerName({ outboxTable: tableName, source, name, formerName }).catch(unavailable)
}

/** `stored` is undefined on an emulator that returns no item with a failed condition. */
function ownedByAnother(source: string, name: string, stored: string | undefined): Error {
  const owner = stored === undefined ? '<its name>' : consumerOf(stored)
  return invalidSetting(
    'name',
    `is "${name}", but the worker "${owner}" owns the source ${JSON.stringify(source)}, and each event reaches only one worker. Put both workers' handlers into one worker. If you have renamed "${owner}", set formerName: '${owner}'`,
  )
}

function consumerOf(name: string): string {
  return name.replace(/\/.*/, '')
}
