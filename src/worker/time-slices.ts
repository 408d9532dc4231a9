import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import { relayGroup } from '../engine/groups/relay-group.ts'
import type { Destination, Run } from '../engine/run.ts'
import { formatSequence } from '../event/event.ts'
import { keyOf, type PendingRow, type RowImage } from '../table/read-row.ts'
import { isOrderedKey, type RowKey } from '../table/row.ts'

/**
 * The length of a time slice, in milliseconds. After this time, a group gives up its concurrency slot if other events
 * are waiting. So does a handler that processes one event in many steps with `ctx.cursor`.
 */
export const SLICE_MS = 1000
/** How many events a group may handle before it yields its concurrency slot to waiting events. */
const SLICE_EVENTS = 25
/** The maximum number of groups whose resume position is cached. */
const MAX_GROUPS = 10_000

/** Handles a group's pending rows in order, for one time slice. Throws if the outbox table is unavailable. */
export type RunTimeSlice = (run: Run, pk: string, entries: readonly RowKey[]) => Promise<void>

/**
 * Creates the function that runs a group for one time slice. The group yields only if `isWanted` reports that another
 * event is waiting for a concurrency slot.
 */
export function createTimeSlices(isWanted: () => boolean): RunTimeSlice {
  /**
   * The sequence number at which each group's last time slice stopped. It is cached because the next GSI poll may
   * return only much later rows of the group.
   */
  const heads = new Map<string, number>()

  return async (run, pk, entries) => {
    const begun = run.clock.now()
    let events = 0
    let isOver = false
    let earlier: number | undefined
    const hasHadShare = (): boolean => events >= SLICE_EVENTS || (events > 0 && run.clock.now() - begun >= SLICE_MS)
    const inShare = (destination: Destination): Destination => ({
      ...destination,
      send: async (row, notAfter) => {
        heads.set(pk, Number(row.sk))
        isOver ||= hasHadShare() && isWanted()
        if (isOver) return { status: 'unsent' }
        earlier = row.redrives > 0 ? await findEarlier(run, row) : undefined
        if (earlier !== undefined) return { status: 'unsent' }
        const answer = await destination.send(row, notAfter)
        events += 1
        if (answer.status === 'accepted') heads.delete(pk)
        return answer
      },
    })
    const destinations = new Map([...run.destinations].map(([name, destination]) => [name, inShare(destination)]))
    const share = { ...run, destinations, over: () => isOver || run.over() }

    const sequences = entries.map(({ sk }) => Number(sk)).concat(heads.get(pk) ?? [])
    heads.delete(pk)
    if (heads.size > MAX_GROUPS) heads.clear()
    await relayGroup(share, { pk, sequences: sequences.sort((a, b) => a - b), bounded: false })
    if (earlier !== undefined) await relayGroup(share, { pk, sequences: [earlier], bounded: false })
  }
}

const FIRST_ROWS = 4
const MAX_ROWS = 256

/**
 * Returns the sequence number of the earliest pending row before a redriven row. After a redrive, a finished row no
 * longer implies that all earlier rows are finished, and the GSI may not show those rows yet:
 *
 *     1 redriven ── 2 handled long ago ── 3 redriven
 *
 * The search stops at a finished row from the same redrive, because the rows before it were checked when that row ran.
 */
async function findEarlier(run: Run, { pk, sk }: PendingRow): Promise<number | undefined> {
  await run.marker.flush()
  let redrive: string | undefined
  let lowest: number | undefined
  for (let to = Number(sk), limit = FIRST_ROWS; to >= 0; limit = Math.min(MAX_ROWS, limit * 4)) {
    const range = { pk, to: formatSequence(to), limit, descending: true }
    const { images, more } = await run.ask((store, signal) => store.readGroup(range, signal))
    for (const image of images) {
      const reading = run.read(image)
      if (reading.kind === 'unreadable' || !isOrderedKey(reading.key)) continue
      const act = lastActAt(image)
      if (reading.key.sk === sk) redrive = act
      else if (reading.kind === 'pending') lowest = Number(reading.key.sk)
      else if (act !== undefined && act === redrive) return lowest
    }
    if (!more) break
    to = Number.parseInt(keyOf(images.at(-1))?.sk ?? '', 10) - 1
  }
  return lowest
}

/**
 * Returns the timestamp of the last operator action on a row. It identifies the CLI run, because one run writes the
 * same timestamp to all its rows.
 */
function lastActAt({ history }: RowImage): string | undefined {
  return (history as AttributeValue | undefined)?.L?.at(-1)?.M?.['at']?.N
}
