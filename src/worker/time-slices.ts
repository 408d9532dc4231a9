import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import { relayGroup } from '../dispatch/groups/relay-group.ts'
import type { Destination, Run } from '../dispatch/run.ts'
import { formatSequence } from '../event/event.ts'
import { keyOf, type PendingRow, type RowImage } from '../table/read-row.ts'
import { isOrderedKey, type RowKey } from '../table/row.ts'

/**
 * The length of a time slice, in milliseconds. If the worker is at its concurrency limit and other events are waiting,
 * a group runs only this long before it lets them run. The same applies to a handler that processes one event in many
 * pages with `ctx.cursor`.
 */
export const SLICE_MS = 1000
/** How many of a group's events a worker handles in a row before it lets waiting events of other groups run. */
const SLICE_EVENTS = 25
/** `relayGroup` remembers each row that it finishes. So a group that never runs empty starts over after this many. */
const EVENTS_PER_CALL = 250
/** The maximum number of groups whose resume position is cached. */
const MAX_GROUPS = 10_000
const LONG_BACKLOG = 100

/**
 * Handles a group's pending rows in order, for one time slice. When the slice is used up, the group stops only if
 * `isWanted` reports that another event is waiting to run. Throws if the outbox table is unavailable.
 */
export type RunTimeSlice = (run: Run, pk: string, entries: readonly RowKey[], isWanted: () => boolean) => Promise<void>

export function createTimeSlices(): RunTimeSlice {
  /**
   * The sequence number at which each group's last time slice stopped. It is cached because the next GSI poll may
   * return only much later rows of the group.
   */
  const heads = new Map<string, number>()

  return async (run, pk, entries, isWanted) => {
    const begun = run.clock.now()
    let events = 0
    let isOver = false
    let earlier: number | undefined
    let restartAfter = EVENTS_PER_CALL
    let restartAt: RowKey | undefined
    const hasHadShare = (): boolean => events >= SLICE_EVENTS || (events > 0 && run.clock.now() - begun >= SLICE_MS)
    const inShare = (destination: Destination): Destination => ({
      ...destination,
      send: async (row, notAfter) => {
        heads.set(pk, Number(row.sk))
        isOver ||= hasHadShare() && isWanted()
        if (isOver) return { status: 'unsent' }
        if (events >= restartAfter) {
          restartAt = row
          return { status: 'unsent' }
        }
        earlier = row.redrives > 0 ? await findEarlier(run, row) : undefined
        if (earlier !== undefined) return { status: 'unsent' }
        const answer = await destination.send(row, notAfter)
        events += 1
        if (answer.status === 'accepted' || answer.status === 'refused') heads.delete(pk)
        return answer
      },
    })
    const destinations = new Map([...run.destinations].map(([name, destination]) => [name, inShare(destination)]))
    const share = { ...run, destinations, over: () => isOver || run.over() }

    const sequences = entries.map(({ sk }) => Number(sk)).concat(heads.get(pk) ?? [])
    heads.delete(pk)
    if (heads.size > MAX_GROUPS) heads.clear()
    // Keep the start of a long backlog even if no event gets to run. Searching for it again would read the whole group.
    if (entries.length >= LONG_BACKLOG) heads.set(pk, Math.min(...sequences))
    const relayFrom = async (starts: readonly number[]): Promise<void> => {
      await relayGroup(share, { pk, sequences: starts, bounded: false })
      while (restartAt !== undefined) {
        await run.marker.flush()
        if (run.marker.failed(restartAt)) return
        const next = Number(restartAt.sk)
        restartAt = undefined
        restartAfter = events + EVENTS_PER_CALL
        await relayGroup(share, { pk, sequences: [next, ...starts.filter((start) => start > next)], bounded: false })
      }
    }
    await relayFrom(sequences.sort((a, b) => a - b))
    if (earlier !== undefined) await relayFrom([earlier])
  }
}

const FIRST_ROWS = 4
const MAX_ROWS = 256

/**
 * Returns the sequence number of a group's earliest pending row before a redriven row, if there is one.
 *
 * Normally a finished row proves that all earlier rows of its group are finished. A redrive breaks that rule, and the
 * GSI may not show the redriven rows yet. Here, row 2 is finished, but row 3 must still wait for row 1:
 *
 *     1 redriven ── 2 handled long ago ── 3 redriven
 *
 * So this reads the group backward. It stops early at a row that the same `redrive` command sent back and that has
 * finished since. The rows before that one were already checked when it ran.
 */
async function findEarlier(run: Run, { pk, sk }: PendingRow): Promise<number | undefined> {
  await run.marker.flush()
  let redrive: string | undefined
  let lowest: number | undefined
  for (let to = Number(sk), limit = FIRST_ROWS; to >= 0; limit = Math.min(MAX_ROWS, limit * 4)) {
    const range = { pk, to: formatSequence(to), limit, descending: true }
    const { images, more } = await run.callStore((store, signal) => store.readGroup(range, signal))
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
 * Returns the timestamp of the last operator action on an outbox row, such as a redrive. One CLI command writes the
 * same timestamp to all rows that it changes, so equal timestamps mean the same command.
 */
function lastActAt({ history }: RowImage): string | undefined {
  return (history as AttributeValue | undefined)?.L?.at(-1)?.M?.['at']?.N
}
