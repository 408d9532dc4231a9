import type { WireEntry } from '../../../src/testing/sqs/sqs-rules.ts'
import type { Process } from '../simulator/process.ts'
import type { Accepted } from '../simulator/sqs.ts'
import type { Wire } from '../simulator/wire.ts'

export type RequestRules = {
  readonly wire: Pick<Wire, 'met'>
  readonly violation: (text: string) => void
}

/**
 * If SQS rejects a whole batch because of one invalid entry, checks that the same invocation resends the valid ones.
 */
export function watchRequests({ wire, violation }: RequestRules) {
  const open = new Map<Process, Set<string>>()
  const keyOf = (queue: string, { MessageDeduplicationId }: WireEntry): string => `${queue} ${MessageDeduplicationId}`
  return {
    /** Records the valid entries of a rejected batch, which the process must resend. */
    condemned: (by: Process | undefined, queue: string, entries: readonly WireEntry[]): void => {
      if (by === undefined) return
      const left = open.get(by) ?? new Set()
      for (const entry of entries) left.add(keyOf(queue, entry))
      open.set(by, left)
    },
    accepted: ({ by, queue, entry }: Accepted): void => {
      if (by !== undefined) open.get(by)?.delete(keyOf(queue, entry))
    },
    /** Call this when a process returns. Unless a fault hit the process, it must have resent all those entries. */
    ended: (by: Process): void => {
      const left = open.get(by)?.size ?? 0
      if (left > 0 && wire.met(by).length === 0)
        violation(`${by.name} did not resend ${left} valid entries of a batch that SQS rejected for one invalid entry`)
    },
  }
}
