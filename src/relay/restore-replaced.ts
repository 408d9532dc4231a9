import { errorName } from '../base/errors.ts'
import { type ReplacedRow, readReplaced } from '../table/replaced-row.ts'
import type { RelayRun } from './run.ts'
import type { StreamRecord } from './stream-record.ts'

/**
 * On a global table, restores unsent events whose rows were overwritten by replication from another Region. Each event
 * is saved as a new row, which is then sent normally.
 *
 * Returns the `SequenceNumber`s of the stream records for which this failed. Lambda must retry them, because they hold
 * the only copy of these events.
 */
export async function restoreReplaced(run: RelayRun, records: readonly StreamRecord[]): Promise<readonly string[]> {
  const replaced = records.flatMap((record) => {
    const { OldImage, NewImage, SequenceNumber = '' } = record?.dynamodb ?? {}
    const row = OldImage && NewImage && readReplaced(OldImage, NewImage, run.regions)
    return row ? [{ row, number: SequenceNumber }] : []
  })

  const failed = await Promise.all(replaced.map(async ({ row, number }) => ((await restore(run, row)) ? [] : [number])))
  return failed.flat()
}

async function restore(run: RelayRun, row: ReplacedRow): Promise<boolean> {
  // Count the metric before attempting the write, so that the alarm on `ReplacedRows` fires even if the write fails or
  // its response is lost.
  run.telemetry.count('replacedRows')

  try {
    await run.callStore((store, signal) => store.restore(row, run.clock.now(), signal))
    run.logger.error('another Region replaced an event; it was restored without its order', { id: row.id })
    return true
  } catch (error) {
    run.logger.error('another Region replaced an event; it could not be restored', {
      id: row.id,
      reason: errorName(error),
    })
    return false
  }
}
