import { createOutbox, isOutboxError } from '../../../src/index.ts'
import type { CommitRequest, CommitResult } from '../../../src/outbox/commit.ts'
import { rowState } from '../../../src/table/row.ts'
import type { Item } from '../stage/dynamo.ts'
import type { Process } from '../stage/process.ts'
import type { Act, Setting } from '../stage/search/scenario.ts'
import { increment } from '../stage/site.ts'
import { openStage, REGION, type Stage } from '../stage/stage.ts'

export type Call = Partial<Pick<CommitRequest, 'writes' | 'events' | 'cancels' | 'onExisting'>>

/** Calls of `transact` that race. The first caller's clock is ahead by `skewMs`. */
export function producers(calls: readonly Call[], given: readonly Call[] = [], skewMs = 0): Setting {
  const skewOf = (_: string, name: string): number => (name === `writer ${given.length + 1}` ? skewMs : 0)
  const stage = openStage({ seed: 0, faults: [], outages: [], skewOf })
  const { transact, memory } = watchProducers(stage)
  return { stage, given: given.map(transact), acts: calls.map(transact), hasWork: () => false, memory }
}

/** Each call also increments a counter of its own, which shows whether it was applied, and how often. */
export function watchProducers(stage: Stage): {
  readonly transact: (call: Call) => Act
  readonly memory: () => unknown
} {
  const { data, outbox, dynamo, story, breach } = stage
  /** The calls that were told that they have written nothing. */
  const rejected = new Set<string | undefined>()
  /** What each call found in the rows that it canceled, as `process pk`. */
  const found = new Map<string, string>()
  watchOutbox(stage)
  outbox.onChange(({ before, after, by }) => {
    if (after?.canceled !== undefined) found.set(`${by?.name} ${after.pk?.S}`, before?.id ? 'canceled' : 'unknown')
  })
  data.onChange(({ after }) => {
    if (Number(after?.n?.N) > 1) breach(`doubled: the writes of ${after?.pk?.S} were applied twice`)
    if (rejected.has(after?.pk?.S)) breach(`untrue: ${after?.pk?.S} heard that nothing was written, and is applied`)
  })

  const checkCommitted = ({ name }: Process, { events, cancels = [] }: CommitResult): void => {
    if (data.get(name, '-') === undefined) breach(`lost: ${name} heard that it has committed`)
    for (const { id, sequence } of events)
      if (!outbox.items().some((row) => row.id?.S === id && (sequence === undefined || Number(row.sk?.S) === sequence)))
        breach(`lost: ${name} heard of an event that is not stored`)
    for (const cancel of cancels) {
      const truth = 'key' in cancel ? (found.get(`${name} K#shop/${cancel.key}`) ?? 'too-late') : cancel.status
      if (cancel.status !== truth) breach(`untrue: ${name} heard "${cancel.status}" instead of "${truth}"`)
    }
  }
  const checkRejected = ({ name }: Process, reason: string): void => {
    story.tell(name, `hears ${reason}`)
    if (data.get(name, '-') !== undefined) breach(`untrue: ${name} heard ${reason}, but was applied`)
    // Guarantees, "Atomic writes": a late request commits if the caller's condition becomes true again.
    if (reason !== 'CONDITION_FAILED') rejected.add(name)
  }
  const transact = (call: Call): Act => ({
    name: `transact ${JSON.stringify(call, ['events', 'cancels', 'key', 'group', 'timer'])}`,
    role: 'writer',
    run: async (process) => {
      const table = { client: dynamo.clientFor(process), tableName: 'outbox', region: REGION, clock: process.clock }
      try {
        const writes = [increment(process.name), ...(call.writes ?? [])]
        const result = await createOutbox(table).transact({ ...call, writes: writes as never })
        if (result.duplicate) checkRejected(process, 'duplicate')
        else checkCommitted(process, result)
      } catch (error) {
        if (!isOutboxError(error) || error.code.startsWith('INVALID')) return breach(`transact threw ${error}`)
        if (error.code !== 'OUTCOME_UNKNOWN') checkRejected(process, error.code)
        if (error.retryable) throw error
      }
    },
  })
  return { transact, memory: () => [[...rejected], [...found]] }
}

const stateOf = (row: Item | undefined): string => rowState(row?.shard?.S, row?.canceled)

function watchOutbox({ outbox, scheduler, breach }: Stage): void {
  outbox.onChange(({ before, after }) => {
    const pk = after?.pk?.S ?? ''
    if (before?.id !== undefined && before.id.S !== after?.id?.S) breach(`lost: the event in ${pk} was overwritten`)
    // A cancellation that comes before its event stops only an event with `deliverAt`.
    const isImmediate = before?.id === undefined && stateOf(after) === 'pending'
    if (before?.canceled !== undefined && stateOf(after) !== 'canceled' && !isImmediate)
      breach(`stopped: ${pk} was canceled, and is back`)
    if (before?.id !== undefined && after?.canceled !== undefined && !['waiting', 'canceled'].includes(stateOf(before)))
      breach(`untrue: ${pk} has fired, and is canceled`)
    if (before === undefined && pk.startsWith('G#')) {
      const highest = Math.max(0, ...outbox.items().map((row) => (row.pk?.S === pk ? Number(row.sk?.S) : 0)))
      if (Number(after?.sk?.S) < highest || Number(after?.prev?.N ?? highest) !== highest)
        breach(`reordered: a new event of ${pk} does not follow the newest one`)
    }
    // Wait for the rest of the transaction.
    if (pk.startsWith('H#timer/')) scheduler.in(0, () => checkTimer(pk))
  })
  const checkTimer = (pk: string): void => {
    const current = outbox.items().find((row) => row.pk?.S === pk)?.eventId?.S
    for (const row of outbox.items())
      if (stateOf(row) === 'waiting' && row.body?.S?.includes('outboxtimer') && row.id?.S !== current)
        breach(`stopped: ${pk} has changed, and its old event is still scheduled`)
  }
}
