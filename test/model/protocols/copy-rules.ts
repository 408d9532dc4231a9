import { decodeBody, decodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { MINUTE } from '../../support/durations.ts'
import { rowOf } from '../simulator/edges.ts'
import type { Site } from '../simulator/site.ts'
import type { Accepted } from '../simulator/sqs.ts'

/** After this time, a consumer stops trying to send the copy, and raises the alarm in another way. */
const COPY_OUTAGE_MS = 5 * MINUTE

type CopyRules = {
  readonly accepted: (accepted: Accepted) => void
  /** Call it before the operator's last redrive, which reads the ledger and so works without a copy. */
  readonly checkAtRest: () => void
}

/** Each dead letter of a Lambda consumer needs a copy in the DLQ, which fires the alarm. */
export function watchCopies({ ledger, deadLetters, rows, violation }: Site): CopyRules {
  /** What each copy would run if it were redriven, as `event handler round`. */
  const copies = new Set<string>()
  ledger.onChange(({ before, after, by, at }) => {
    const [from, to] = [rowOf(before), rowOf(after)]
    if (by?.role !== 'consumer' || to === undefined || stateOf(to) !== 'dead' || stateOf(from) === 'dead') return
    if (!copies.has(`${to.id} ${to.name} ${to.round + 1}`) && at - (from?.changed ?? at) < COPY_OUTAGE_MS)
      violation(`lost: ${to.name} has a dead letter without a copy in the DLQ`)
  })
  return {
    accepted: ({ queue, entry, isNew }) => {
      if (queue !== deadLetters.name || !isNew) return
      const body = decodeBody(entry.MessageBody)
      const rerun = decodeRerun(entry.MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
      if (body.ok && rerun !== undefined) copies.add(`${body.event.id} ${rerun.handlers.join()} ${rerun.round}`)
    },
    checkAtRest: () => {
      for (const row of rows())
        if (stateOf(row) === 'exhausted') violation(`stuck: ${row.name} has given up, and no message is left to copy`)
    },
  }
}
