import { errorName } from '../base/errors.ts'
import { type ReplacedRow, readReplaced } from '../table/replaced-row.ts'
import type { RelayRun } from './run.ts'
import type { StreamRecord } from './stream-record.ts'

/**
 * Stores events again whose rows another Region has replaced. The new row is sent like any other. Returns the numbers of
 * the records for which this failed. They must come again, because nothing else has these events.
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
  // Counted for each try, so that the alarm depends on no write and no answer.
  run.telemetry.count('replacedRows')
  try {
    await run.ask((store, signal) => store.restore(row, run.clock.now(), signal))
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
