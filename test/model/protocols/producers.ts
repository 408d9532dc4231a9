import type { Cancel, NewEvent } from '../../../src/event/event.ts'
import { createOutbox, isOutboxError } from '../../../src/index.ts'
import { rowState } from '../../../src/table/row.ts'
import type { CommitRequest, CommitResult } from '../../../src/transaction/commit.ts'
import type { Item } from '../simulator/dynamo.ts'
import type { Process } from '../simulator/process.ts'
import type { Act, Setting } from '../simulator/search/scenario.ts'
import { openSimulator, REGION, type Simulator } from '../simulator/simulator.ts'
import { increment } from '../simulator/site.ts'

export type Call = Partial<Pick<CommitRequest, 'writes' | 'events' | 'cancels' | 'onExisting'>>

/** Calls of `transact` that race. The first caller's clock is ahead by `skewMs`. */
export function producers(calls: readonly Call[], given: readonly Call[] = [], skewMs = 0): Setting {
  const skewOf = (_: string, name: string): number => (name === `writer ${given.length + 1}` ? skewMs : 0)
  const simulator = openSimulator({ seed: 0, faults: [], outages: [], skewOf })
  const { transact, memory } = watchProducers(simulator)
  return { simulator, given: given.map(transact), acts: calls.map(transact), hasWork: () => false, memory }
}

/** Each call also increments a counter of its own, which shows whether it was applied, and how often. */
export function watchProducers(simulator: Simulator): {
  readonly transact: (call: Call) => Act
  readonly memory: () => unknown
} {
  const { data, outbox, dynamo, transcript, violation } = simulator
  /** The calls that were told that they have written nothing. */
  const rejected = new Set<string | undefined>()
  /** What each call found in the rows that it canceled, as `process pk`. */
  const found = new Map<string, string>()
  /** The id of the event that each named timer was last set to. */
  const lastSet = new Map<string, string>()
  /** That id as each call found it when it changed the timer, as `process pk`. */
  const replaced = new Map<string, string | undefined>()
  /** The content of the event that was written with each key. */
  const contents = new Map<string, string>()
  const calls = new Map<string | undefined, Call>()
  watchOutbox(simulator)
  outbox.onChange(({ before, after, by }) => {
    if (after?.canceled !== undefined) found.set(`${by?.name} ${after.pk?.S}`, before?.id ? 'canceled' : 'unknown')
    const pk = after?.pk?.S ?? ''
    if (pk.startsWith('H#timer/')) replaced.set(`${by?.name} ${pk}`, lastSet.get(pk))
    if (after?.eventId?.S !== undefined) lastSet.set(pk, after.eventId.S)
  })
  data.onChange(({ after }) => {
    if (Number(after?.n?.N) > 1) violation(`doubled: the writes of ${after?.pk?.S} were applied twice`)
    if (rejected.has(after?.pk?.S)) violation(`untrue: ${after?.pk?.S} heard that nothing was written, and is applied`)
    const { events = [], onExisting } = calls.get(after?.pk?.S) ?? {}
    for (const event of events) {
      if (event.key === undefined) continue
      if (!contents.has(event.key)) contents.set(event.key, contentOf(event))
      else if (onExisting !== 'commit') violation(`doubled: two calls with the key ${event.key} were applied`)
    }
  })

  /** What has become of the event that a committed call wanted to stop, judged by the table. */
  const statusOf = (name: string, cancel: Cancel): string => {
    if (!('timer' in cancel)) {
      const pk = `K#shop/${cancel.key}`
      return found.get(`${name} ${pk}`) ?? fateOf(outbox.get(pk, '-'))
    }
    const change = `${name} H#timer/shop/${cancel.timer}`
    if (!replaced.has(change)) return 'unchanged'
    const id = replaced.get(change)
    return id === undefined ? 'unknown' : fateOf(outbox.items().find((row) => row.id?.S === id))
  }
  const checkStatus = (name: string, cancel: Cancel, heard: string | undefined): void => {
    const truth = statusOf(name, cancel)
    if (heard !== truth) violation(`untrue: ${name} heard "${heard}" instead of "${truth}"`)
  }
  const checkCommitted = ({ name }: Process, result: CommitResult): void => {
    const { events = [], cancels = [] } = calls.get(name) ?? {}
    if (data.get(name, '-') === undefined) violation(`lost: ${name} heard that it has committed`)
    for (const [n, { source, timer }] of events.entries()) {
      const { id = 'none', sequence, previous } = result.events[n] ?? {}
      if (!outbox.items().some((row) => row.id?.S === id && (sequence === undefined || Number(row.sk?.S) === sequence)))
        violation(`lost: ${name} heard of an event that is not stored`)
      if (timer !== undefined) checkStatus(name, { source, timer }, previous)
    }
    for (const [n, cancel] of cancels.entries()) checkStatus(name, cancel, result.cancels?.[n]?.status)
  }
  const isJustified = ({ events = [], writes = [] }: Call, reason: string): boolean => {
    const isTaken = ({ key = '' }: NewEvent): boolean => contents.has(key)
    const isRepeated = (event: NewEvent): boolean => contents.get(event.key ?? '') === contentOf(event)
    if (reason === 'duplicate') return events.length > 0 && events.every(isRepeated)
    if (reason === 'EVENT_CONFLICT') return events.some((event) => isTaken(event) && !isRepeated(event))
    return reason !== 'CONDITION_FAILED' || (writes.length > 0 && data.get('lock', '-') !== undefined)
  }
  const checkRejected = ({ name }: Process, reason: string): void => {
    transcript.tell(name, `hears ${reason}`)
    if (data.get(name, '-') !== undefined) violation(`untrue: ${name} heard ${reason}, but was applied`)
    if (!isJustified(calls.get(name) ?? {}, reason)) violation(`untrue: ${name} heard ${reason} without a cause`)
    // Guarantees, "Atomic writes": a late request commits if the caller's condition becomes true again.
    if (reason !== 'CONDITION_FAILED') rejected.add(name)
  }
  const transact = (call: Call): Act => ({
    name: `transact ${JSON.stringify(call, ['events', 'cancels', 'key', 'group', 'timer'])}`,
    role: 'writer',
    run: async (process) => {
      const table = { client: dynamo.clientFor(process), tableName: 'outbox', region: REGION, clock: process.clock }
      calls.set(process.name, call)
      try {
        const writes = [increment(process.name), ...(call.writes ?? [])]
        const result = await createOutbox(table).transact({ ...call, writes: writes as never })
        if (result.duplicate) checkRejected(process, 'duplicate')
        else checkCommitted(process, result)
      } catch (error) {
        if (!isOutboxError(error) || error.code.startsWith('INVALID')) return violation(`transact threw ${error}`)
        if (error.code !== 'OUTCOME_UNKNOWN') checkRejected(process, error.code)
        if (error.retryable) throw error
      }
    },
  })
  return { transact, memory: () => [rejected, found, lastSet, replaced, contents].map((all) => [...all]) }
}

const contentOf = ({ type, group, data }: NewEvent): string => JSON.stringify([type, group, data])
const stateOf = (row: Item | undefined): string => rowState(row?.shard?.S, row?.canceled)

function fateOf(row: Item | undefined): string {
  if (row?.id === undefined) return 'missing'
  return ['scheduled', 'canceled'].includes(stateOf(row)) ? stateOf(row) : 'too-late'
}

function watchOutbox({ outbox, scheduler, violation }: Simulator): void {
  outbox.onChange(({ before, after }) => {
    const pk = after?.pk?.S ?? ''
    if (before?.id !== undefined && before.id.S !== after?.id?.S) violation(`lost: the event in ${pk} was overwritten`)
    // A cancellation that comes before its event stops only an event with `deliverAt`.
    const isImmediate = before?.id === undefined && stateOf(after) === 'pending'
    if (before?.canceled !== undefined && stateOf(after) !== 'canceled' && !isImmediate)
      violation(`stopped: ${pk} was canceled, and is back`)
    if (
      before?.id !== undefined &&
      after?.canceled !== undefined &&
      !['scheduled', 'canceled'].includes(stateOf(before))
    )
      violation(`untrue: ${pk} has fired, and is canceled`)
    if (before === undefined && pk.startsWith('G#')) {
      const highest = Math.max(0, ...outbox.items().map((row) => (row.pk?.S === pk ? Number(row.sk?.S) : 0)))
      if (Number(after?.sk?.S) < highest || Number(after?.prev?.N) !== highest)
        violation(`reordered: a new event of ${pk} does not follow the newest one`)
    }
    // Wait for the rest of the transaction.
    if (pk.startsWith('H#timer/')) scheduler.in(0, () => checkTimer(pk))
  })
  const checkTimer = (pk: string): void => {
    const current = outbox.items().find((row) => row.pk?.S === pk)?.eventId?.S
    for (const row of outbox.items())
      if (stateOf(row) === 'scheduled' && row.body?.S?.includes('outboxtimer') && row.id?.S !== current)
        violation(`stopped: ${pk} has changed, and its old event is still scheduled`)
  }
}
