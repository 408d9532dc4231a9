import { formatSequence } from '../../../src/event/event.ts'
import { rowState } from '../../../src/table/row.ts'
import type { Simulator } from '../simulator/simulator.ts'

/**
 * Checks that a timer leaves the state `scheduled` only by a cancel, or by joining its group. It must join once, at the
 * group's end, and not before its time. The other rules then treat it like any event.
 */
export function watchTimers({ outbox, scheduler, violation }: Simulator): void {
  const inGroups = new Set<string | undefined>()
  const highest = new Map<string, number>()
  const timers = new Set<string | undefined>()

  outbox.onChange(({ before, after, by }) => {
    const [pk = '', id] = [after?.pk?.S, after?.id?.S]
    if (rowState(after?.shard?.S) === 'scheduled') timers.add(id)

    if (before === undefined && pk.startsWith('G#')) {
      if (inGroups.has(id)) violation(`${by?.name} put the event ${id} into its group a second time`)
      const sequence = Number(after?.sk?.S)
      if (timers.has(id) && sequence <= (highest.get(pk) ?? 0))
        violation(`${by?.name} put a timer before the end of ${pk}`)
      inGroups.add(id)
      highest.set(pk, Math.max(sequence, highest.get(pk) ?? 0))
    }

    if (rowState(before?.shard?.S) !== 'scheduled' || after?.canceled !== undefined) return
    if ((by?.clock.now() ?? 0) < Number(before?.due?.N)) violation(`${by?.name} fired the timer ${id} early`)
    // Wait for the rest of the transaction.
    scheduler.in(5000, () => {
      const row = outbox.get(`G#shop/${after?.group?.S}`, formatSequence(Number(after?.sequence?.N)))
      if (row?.id?.S !== id) violation(`the timer ${id} has fired, but is not where its key row points`)
    })
  })
}
