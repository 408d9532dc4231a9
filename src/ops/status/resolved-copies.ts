import type { InTurn } from '../../base/one-at-a-time.ts'
import { eachCopy } from '../stored-messages/each-copy.ts'
import type { CheckedSystem } from '../system.ts'
import type { StatusFacts } from './status-facts.ts'

/** Maximum number of DLQ messages to check. Each one costs a query, and the console polls the status often. */
const MAX_READ = 200

/**
 * Counts stale DLQ messages, whose dead letters are already resolved. For example, if a replay handles a dead letter,
 * its DLQ message remains, because consumers cannot delete from the DLQ.
 *
 * The count explains why the DLQ alarm is on although nothing is wrong. So this returns 0 if there is any real dead
 * letter in a ledger or a DLQ, or if the queues cannot be read.
 */
export async function countResolvedCopies(
  system: CheckedSystem,
  { consumers, handlers }: StatusFacts,
  withDlqs: InTurn = (read) => read(),
): Promise<number> {
  const filled = consumers.filter(({ deadLetters }) => deadLetters.visible + deadLetters.inFlight > 0)
  if (filled.length === 0 || handlers.some(({ dead }) => dead > 0)) return 0

  const urls = new Set(filled.map(({ deadLetters }) => deadLetters.queueUrl))
  const reading = { ...system, consumers: system.consumers.filter((one) => urls.has(one.deadLetterQueueUrl)) }
  const enough = new AbortController()
  let read = 0
  let isOpen = false
  const rest = await withDlqs(() =>
    eachCopy(reading, [], { signal: enough.signal, unchecked: new Set() }, async (copies) => {
      read += copies.length
      isOpen ||= copies.some(({ kind }) => kind !== 'resolved')
      if (isOpen || read >= MAX_READ) enough.abort()
    }),
  ).catch(() => undefined)

  return rest === undefined || isOpen ? 0 : rest.leftover
}
