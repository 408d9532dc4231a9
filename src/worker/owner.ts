import { retryBackoff } from '../base/backoff.ts'
import { invalidSetting } from '../base/options.ts'
import { withinTime } from '../base/within-time.ts'
import { reportUnavailable } from '../handler/result/ledger-writes.ts'
import type { NameSwap, SourceTaker } from '../ledger/manifests/dynamo-worker-names.ts'
import { type LedgerUnavailable, unavailable, wasDenied } from '../ledger/store/unavailable.ts'
import type { WorkerTable } from './table.ts'

/* All processes on a source share one backlog, so two names would each miss some events. The ledger stores the owner. */

type Names = Pick<SourceTaker, 'name' | 'formerName'>

const WORKER_TIMEOUT_MS = 5000
/** A claimer waits less, because the answer only decides about a warning. */
const CLAIMER_TIMEOUT_MS = 1000
const BACKOFF = { firstSeconds: 1, capSeconds: 5 }

const OTHER_NAME =
  'a worker with another name has started on this source; if both run, each event may reach only one of them. For a fan-out, put all handlers into one worker'
const UNCHECKED = 'cannot check whether another worker owns this source; allow dynamodb:UpdateItem on the ledger'

/**
 * Makes a worker the owner of its source. Throws `INVALID_SETTING` if another name owns it. While the ledger is
 * unavailable, it tries again until `stop` aborts. Returns false if the name could not be checked.
 */
export async function takeSource(table: WorkerTable, names: Names, stop: AbortSignal): Promise<boolean> {
  for (let tries = 1; !stop.aborted; tries += 1) {
    const swap = await swapName(table, names, WORKER_TIMEOUT_MS)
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

/** Warns if a claimer competes with another claimer, or with a worker other than its consumer. Never rejects. */
export async function noteClaimer(table: WorkerTable, name: string): Promise<void> {
  const swap = await swapName(table, { name }, CLAIMER_TIMEOUT_MS)
  if (swap.status === 'unavailable') return

  const { previous = name } = swap
  if (previous !== name && previous !== consumerOf(name))
    table.logger.warn(OTHER_NAME, { worker: name, otherWorker: previous })
}

function swapName(
  { ledger, clock, tableName, source }: WorkerTable,
  { name, formerName }: Names,
  timeoutMs: number,
): Promise<NameSwap | LedgerUnavailable> {
  const swap = ledger.swapWorkerName({ outboxTable: tableName, source, name, formerName }).catch(unavailable)
  return withinTime(clock, timeoutMs, swap, () => ({ status: 'unavailable', reason: 'TimeoutError' }))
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
