import { type ParkedCounts, totalParked } from '../holds/parked-counts.ts'
import { messagesIn, type StatusFacts } from './status-facts.ts'

/* The totals of `status` and of the console. This file also runs in the browser. */

/** `leftover` is the number of DLQ messages whose dead letters are known to be resolved. */
type Counted = Pick<StatusFacts, 'handlers' | 'consumers'> & { readonly leftover?: number | undefined }
type Facts = Counted & Pick<StatusFacts, 'dead'> & { readonly parked?: ParkedCounts | undefined }

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)

/** The consumers' dead letters. If no ledger stores one, the DLQs are counted, unless they begin with stale copies. */
export function countDeadLetters({ handlers, consumers, leftover = 0 }: Counted): number {
  const stored = sum(handlers.map(({ dead, deadRows = 0 }) => dead - deadRows))
  return stored > 0 || leftover > 0 ? stored : messagesIn(consumers.map(({ deadLetters }) => deadLetters))
}

/** A parked event counts once. In the other states, an event counts for each handler, as in their lists. */
export function totalsOf(facts: Facts): Record<'retrying' | 'waiting' | 'dead' | 'parked', number> {
  const { handlers, dead, parked } = facts
  return {
    retrying: sum(handlers.map(({ retrying }) => retrying)),
    waiting: sum(handlers.map(({ waiting }) => waiting)),
    dead: dead.count + countDeadLetters(facts),
    parked: totalParked(parked),
  }
}
