import { omitUndefined } from '../../base/options.ts'
import { decodeRerun, type Rerun } from '../../event/codec.ts'
import { noteOf, numberOf, type RowImage } from '../../table/read-row.ts'
import { type RowKey, workerShard } from '../../table/row.ts'

/** @deprecated Use `Rerun`, in which `life` is renamed to `round`. */
export type LifeNote = Pick<Rerun, 'handlers' | 'attempts' | 'reason'> & { readonly life: number }

/** What `outbox.pull()` stores in a row. */
export type PulledRow = {
  /** @deprecated Workers count attempts in the ledger. */
  readonly claims?: number
  /** @deprecated The ledger says which handlers have failed. */
  readonly note?: LifeNote
}

/**
 * Reads the attributes that the legacy `outbox.pull()` stored. A row with `claims` is a worker's row even if it stores
 * no `origin`, so `origin` is derived from its key.
 */
export function readPulledRow(image: RowImage, key: RowKey): PulledRow & { readonly origin?: string } {
  const claims = image['v'] && numberOf(image['claims'])
  return omitUndefined({
    claims,
    note: readNote(noteOf(image)),
    origin: claims === undefined ? undefined : workerShard(key),
  })
}

function readNote(text = ''): LifeNote | undefined {
  const rerun = decodeRerun(text)
  if (rerun === undefined) return undefined
  const { round, ...rest } = rerun
  return { life: round, ...rest }
}
