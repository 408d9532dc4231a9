import { eachCopy } from '../letters/each-copy.ts'
import type { CheckedSystem } from '../system.ts'
import type { StatusFacts } from './status-facts.ts'

/** Each copy costs a query, and the console asks often. */
const MAX_READ = 200

/**
 * A consumer cannot delete a copy. So after a replay has handled a dead letter, its copy stays in the dead-letter queue.
 * If the ledgers have no dead letter, this counts such copies. It returns 0 as soon as it finds any other message, or if it
 * cannot read the queues.
 */
export async function countResolvedCopies(
  system: CheckedSystem,
  { consumers, handlers }: StatusFacts,
): Promise<number> {
  const filled = consumers.filter(({ deadLetters }) => deadLetters.visible + deadLetters.inFlight > 0)
  if (filled.length === 0 || handlers.some(({ dead }) => dead > 0)) return 0
  const urls = new Set(filled.map(({ deadLetters }) => deadLetters.queueUrl))
  const reading = { ...system, consumers: system.consumers.filter((one) => urls.has(one.deadLetterQueueUrl)) }
  const enough = new AbortController()
  let [read, isOpen] = [0, false]
  const rest = await eachCopy(reading, [], { signal: enough.signal, unchecked: new Set() }, async (copies) => {
    read += copies.length
    isOpen ||= copies.some(({ kind }) => kind !== 'resolved')
    if (isOpen || read >= MAX_READ) enough.abort()
  }).catch(() => undefined)
  return rest === undefined || isOpen ? 0 : rest.leftover
}
