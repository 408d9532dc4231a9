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

/** All retries of an event take about half as long. */
const STUCK_SECONDS = 1200
const SAMPLE_ROWS = 500

/**
 * A consumer that cannot use its ledger stores no failure, and the age of a standard queue leaves out its messages. So for
 * these consumers, this looks up a sample of the outbox table: one page, as `verify` does it.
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

/** If a handler has finished the event, the ledger was in use. Another one may only have been added since. */
const isUnfinished = ({ isExcused, traces }: Loss): boolean => !isExcused && !traces.some(({ row }) => isDone(row))

/** A released consumer stores no manifest, and no row for a type that it ignores. Any row in its ledger speaks for it. */
async function mayIgnore({ recipient: { current, ledger } }: Loss): Promise<boolean> {
  return current === undefined && (await sampleRetention(ledger.client, ledger.tableName)) !== undefined
}
