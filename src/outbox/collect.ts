import { OutboxError } from '../base/errors.ts'
import { invalidSetting } from '../base/options.ts'
import type { Cancel, NewEvent } from '../event/event.ts'
import { checkCancel } from '../event/validate.ts'
import type { Untyped } from '../transaction/item-forms.ts'
import { snapshot, snapshotEvent } from '../transaction/snapshot.ts'

/** Collects the actions and events of one transaction. Nothing is written before the outermost `collect` ends. */
export type Collector<Write> = {
  /**
   * Adds actions to the transaction, in the format that the outbox's client expects. They are copied, so later changes
   * to your objects have no effect.
   */
  write<Given>(...writes: readonly (Write | Untyped<Given>)[]): void
  /** Adds events to the transaction. They are copied now, and validated when the transaction is sent. */
  enqueue(...events: readonly NewEvent[]): void
  /** Cancels scheduled events, by key or by timer name. */
  cancel(...events: readonly Cancel[]): void
  /**
   * Runs a nested function that adds to the same transaction. If that function throws, only its own additions are
   * discarded. Await this call before the outer function returns.
   */
  collect<Result>(work: (tx: Collector<Write>) => Promise<Result> | Result): Promise<Result>
}

type CollectedWork<Write, Result> = {
  readonly writes: readonly Write[]
  readonly events: readonly NewEvent[]
  readonly cancels: readonly Cancel[]
  readonly result: Result
}

type Work<Write, Result> = (tx: Collector<Write>) => Promise<Result> | Result

/**
 * Runs `work`, and returns the actions and events that it added to `tx`. Rejects if `work` throws, or with
 * `INVALID_USE` if `work` returns while a nested `collect` is still running. After `work` has finished, using `tx`
 * throws `INVALID_USE`, because late additions would otherwise be silently lost.
 */
export async function runWithCollector<Write, Result>(
  work: Work<Write, Result>,
): Promise<CollectedWork<Write, Result>> {
  if (typeof work !== 'function') throw invalidSetting('collect', 'needs a function')

  const writes: Write[] = []
  const events: NewEvent[] = []
  const cancels: Cancel[] = []
  let open = true
  let inner = 0
  const use = () => {
    if (!open)
      throw new OutboxError(
        'INVALID_USE',
        'Nothing can be added to this tx, because its collect has ended. Await all work inside collect.',
      )
  }

  const tx: Collector<Write> = {
    write: (...added) => {
      use()
      writes.push(...snapshot(added))
    },
    enqueue: (...added) => {
      use()
      events.push(...added.map(snapshotEvent))
    },
    cancel: (...added) => {
      use()
      cancels.push(...added.map((one, n) => checkCancel(one, `cancels[${cancels.length + n}]`)))
    },
    collect: async (innerWork) => {
      use()
      inner++
      try {
        const added = await runWithCollector(innerWork)
        use()
        writes.push(...added.writes)
        events.push(...added.events)
        cancels.push(...added.cancels)
        return added.result
      } finally {
        inner--
      }
    },
  }

  try {
    const result = await work(tx)
    if (inner === 0) return { writes, events, cancels, result }
    throw new OutboxError(
      'INVALID_USE',
      'Nothing was written, because an inner collect was still running when the outer one ended. Await it.',
    )
  } finally {
    open = false
  }
}
