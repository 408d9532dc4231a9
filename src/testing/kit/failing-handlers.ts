import type { LedgerTable } from '../../ledger/format/items.ts'
import type { LedgerKey, LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isClaimed, stateOf } from '../../ledger/format/state.ts'
import { listOpen } from '../../ledger/operations/list-open.ts'
import { listPauses } from '../../ledger/pauses/dynamo-pauses.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { isOfRunHandler } from './run-handler.ts'

/**
 * Describes each handler that has retrying or waiting events, with one example event and its last error. The test kit's
 * `aws.idle()` uses this to explain why it timed out. `retryAdvice` is appended if one of them waits for a retry.
 */
export async function describeFailingHandlers(table: LedgerTable, retryAdvice?: string): Promise<readonly string[]> {
  const examples = new Map<string, LedgerKey>()
  for await (const entry of listOpen(table, { list: 'retrying' }))
    if (!isOfRunHandler(entry.name)) examples.set(entry.name, entry)
  const rows = (await readRows(table, [...examples.values()])).filter((row) => row !== undefined)
  const lines = rows.map(describeRow)
  return retryAdvice === undefined || rows.every(runsWithoutFailure) ? lines : [...lines, retryAdvice]
}

/** Describes each pause. The events that wait for it have no ledger row, so `describeFailingHandlers` misses them. */
export async function describePauses(table: LedgerTable, retryAdvice?: string): Promise<readonly string[]> {
  const pauses = (await listPauses(table)).filter(({ name }) => !isOfRunHandler(name))
  const lines = pauses.map(({ name, operator }) => {
    const who = name.includes('/') ? `The handler ${name}` : `The consumer ${name}`
    return operator === undefined ? `${who} has paused itself with retryLater` : `${who} is paused by ${operator.by}`
  })
  return lines.length === 0 ? [] : [...lines, END_THE_PAUSE, retryAdvice ?? []].flat()
}

const END_THE_PAUSE = 'To end a pause, call resume() from dynamodb-outbox/ops. Its events then run at their next retry.'

const runsWithoutFailure = (row: LedgerRow): boolean => isClaimed(row) && !row.errors?.length

function describeRow(row: LedgerRow): string {
  const { id, name, failure, errors } = row
  if (stateOf(row) === 'waiting') return `The handler ${name} lets event ${id} wait: ${failure}`
  // The handler is running and has never failed. The ledger row's `failure` may still be set, to the reason why the
  // event was last deferred. That is not an error, so do not print it.
  if (runsWithoutFailure(row)) return `The handler ${name} is running for event ${id}`
  const frames = errors?.at(-1)?.frames ?? []
  return [`The handler ${name} has failed for event ${id}: ${failure}`, ...frames].join('\n    at ')
}
