import { isFifo } from '../../base/options.ts'
import { sampleRetention } from '../../ledger/dynamo-reads.ts'
import { isDone } from '../../ledger/state.ts'
import type { Concern } from '../notice.ts'
import { scanItems } from '../store/dynamo-outbox-rows.ts'
import type { QueueDepth } from '../store/sqs-queues.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { type Loss, openCheck } from '../verify/check.ts'
import { createRowCheck, newLane } from '../verify/check-rows.ts'
import { emptyTally } from '../verify/findings.ts'
import { count, shellWord } from '../words.ts'

/** An event that is unfinished after this long counts as stuck. This is about twice as long as all its retries take. */
const STUCK_SECONDS = 1200
const SAMPLE_ROWS = 500

/**
 * Detects consumers on standard queues that cannot reach their ledger. Such a consumer records no failures, and SQS
 * omits its repeatedly received messages from the oldest-message age. So this runs the `verify` check on one scan page
 * of the outbox table, looking for unfinished events.
 */
export async function findStuck(
  system: CheckedSystem,
  unexplained: readonly (QueueDepth & { readonly name: string })[],
  unchecked: Unchecked,
): Promise<readonly Concern[]> {
  const suspects = unexplained.filter(({ queueUrl }) => !isFifo(queueUrl))
  if (suspects.length === 0 || system.outboxTable === undefined) return []
  const look = async (): Promise<readonly Concern[]> => {
    const { value: page = [] } = await scanItems(system, { index: 0, total: 1, after: undefined }).next()
    const concerns: Concern[] = []
    for (const { name, queueUrl, inFlight } of suspects) {
      const consumers = system.consumers.filter((one) => one.queueUrl === queueUrl)
      const check = await openCheck({ ...system, consumers }, { afterSeconds: STUCK_SECONDS })
      const counted = await createRowCheck(check)(page.slice(0, SAMPLE_ROWS))
      const lost = counted(emptyTally(), newLane('')).find(isUnfinished)
      if (lost === undefined || (await mayIgnore(lost))) continue
      const text = `${name} has ${count(inFlight, 'message')} in flight, and has not finished ${shellWord(lost.found.id)} within 20 minutes. If it cannot use its ledger, its log says "ledger unavailable"`
      concerns.push({ kind: 'stuck', text, consumer: name, command: 'doctor' })
    }
    return concerns
  }
  const what = `whether ${suspects.map(({ name }) => name).join(', ')} can use the ledger: that needs dynamodb:Scan`
  return (await ifAllowed(look(), what, unchecked)) ?? []
}

/**
 * Whether an event is overdue and no handler has finished it. One finished handler proves that the ledger works, and
 * the other handlers may simply have been added later.
 */
const isUnfinished = ({ isExcused, traces }: Loss): boolean => !isExcused && !traces.some(({ row }) => isDone(row))

/**
 * Whether the consumer may simply ignore the event's type. Older releases record neither their event types nor the
 * events they ignore, so any row in the ledger is taken as proof that the consumer works.
 */
async function mayIgnore({ recipient: { current, ledger } }: Loss): Promise<boolean> {
  return current === undefined && (await sampleRetention(ledger.client, ledger.tableName)) !== undefined
}
