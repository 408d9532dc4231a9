import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import type { DispatchRun } from '../dispatch/run.ts'
import { formatSequence } from '../event/event.ts'
import { keyOf, type PendingRow, type RowImage } from '../table/read-row.ts'
import { isOrderedKey } from '../table/row.ts'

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
export async function findEarlier(run: DispatchRun, { pk, sk }: PendingRow): Promise<number | undefined> {
  await run.marker.flush()

  let redrive: string | undefined
  let lowest: number | undefined
  for (let to = Number(sk), limit = FIRST_ROWS; to >= 0; limit = Math.min(MAX_ROWS, limit * 4)) {
    const range = { pk, to: formatSequence(to), limit, descending: true }
    const { images, more } = await run.callStore((store, signal) => store.readGroup(range, signal))
    for (const image of images) {
      const parsed = run.read(image)
      if (parsed.kind === 'unreadable' || !isOrderedKey(parsed.key)) continue
      const act = lastActAt(image)
      if (parsed.key.sk === sk) redrive = act
      else if (parsed.kind === 'pending') lowest = Number(parsed.key.sk)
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
