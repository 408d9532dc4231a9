import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import { relayGroup } from '../engine/groups/relay-group.ts'
import type { Destination, Run } from '../engine/run.ts'
import { formatSequence } from '../event/event.ts'
import { keyOf, type PendingRow, type RowImage } from '../table/read-row.ts'
import { isOrderedKey, type RowKey } from '../table/row.ts'

/** If other events wait, a group or an event with pages gives up its place after this time, in ms. */
export const SLICE_MS = 1000
/** A group also does after this many events. */
const SLICE_EVENTS = 25
/** For how many groups the next row is remembered. */
const MAX_GROUPS = 10_000

/** Handles a group from its lowest pending row upward, for one share of a place. Throws if the table does not answer. */
export type RunTimeSlice = (run: Run, pk: string, entries: readonly RowKey[]) => Promise<void>

/** `isWanted`: whether another event waits for a place. */
export function createTimeSlices(isWanted: () => boolean): RunTimeSlice {
  /** Where the last share of a group has stopped. The index may show only rows deep in its backlog. */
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
 * Returns the sequence of the lowest pending row below a redriven one. After a redrive, a settled row no longer means
 * that all rows before it are settled, and the index may not show them yet:
 *
 *     1 redriven ── 2 handled long ago ── 3 redriven
 *
 * The search ends at a settled row of the same redrive, because that one has searched the rest in its turn.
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

/** When an operator last changed a row. All rows of one command have the same time. */
function lastActAt({ history }: RowImage): string | undefined {
  return (history as AttributeValue | undefined)?.L?.at(-1)?.M?.['at']?.N
}
