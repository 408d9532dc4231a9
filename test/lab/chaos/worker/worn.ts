import type { ConsumerQueue, SqsEvent, SqsRecord } from '../../../../src/consumer/queue.ts'
import { decodeBody } from '../../../../src/index.ts'
import type { Ledger } from '../../../../src/ledger/ledger.ts'
import { type EventData, LIMITS, type QueueName } from '../plan.ts'
import type { ProcessContext } from './process-context.ts'

/** With these, the first receive of a message is the one at which its event is given up. */
const EARLIER_RECEIVES = 949
/** After so many receives, an event waits for hours. A run has no time for that, so such waits are cut. In seconds. */
const WAIT = { long: 600, cut: 30 }

type Parts = { readonly queue: ConsumerQueue; readonly ledger: Ledger }

/** Lets the messages of `worn` events look as if their receives had run out, and notes what is given up for that. */
export function wearingOut({ note, clock, isFixed }: ProcessContext, name: QueueName, { queue, ledger }: Parts) {
  let hasWorn = false
  const isLong = (seconds: number): boolean => hasWorn && seconds > WAIT.long
  const wear = (record: SqsRecord): SqsRecord => {
    const decoded = decodeBody(record.body)
    const handlerFault = decoded.ok ? (decoded.event.data as EventData).handlerFault : undefined
    if (handlerFault?.kind !== 'worn' || !handlerFault.handler.startsWith(`${name}/`) || isFixed()) return record
    // The wait for a turn is not cut.
    if (LIMITS[handlerFault.handler]?.rateLimit !== undefined) return record
    hasWorn = true
    const receives = Number(record.attributes.ApproximateReceiveCount) + EARLIER_RECEIVES
    return { ...record, attributes: { ...record.attributes, ApproximateReceiveCount: String(receives) } }
  }
  const parts: Parts = {
    queue: {
      ...queue,
      setVisibility: (arn, entries) =>
        queue.setVisibility(
          arn,
          entries.map((entry) => (isLong(entry.seconds) ? { ...entry, seconds: WAIT.cut } : entry)),
        ),
    },
    ledger: {
      ...ledger,
      release: (claim, wait) => {
        const now = clock.now()
        return ledger.release(claim, isLong((wait.due - now) / 1000) ? { ...wait, due: now + WAIT.cut * 1000 } : wait)
      },
      fail: (claim, failure) => {
        if (/was received \d+ times/.test(failure.reason)) note({ kind: 'worn out', id: claim.id, handler: claim.name })
        return ledger.fail(claim, failure)
      },
    },
  }
  return {
    ...parts,
    /** Call it with the batch of each invocation. */
    wear: ({ Records }: SqsEvent): SqsEvent => {
      hasWorn = false
      return { Records: Records.map(wear) }
    },
  }
}
