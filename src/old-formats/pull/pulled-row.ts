import { omitUndefined } from '../../base/members.ts'
import { decodeRerun, type Rerun } from '../../event/codec.ts'
import { noteOf, numberOf, type RowImage } from '../../table/read-row.ts'
import { type RowKey, workerShard } from '../../table/row.ts'

/** @deprecated Use `Rerun`, in which `life` is renamed to `round`. */
export type LifeNote = Pick<Rerun, 'handlers' | 'attempts' | 'reason'> & { readonly life: number }

/** The attributes that the deprecated `outbox.pull()` stores in an outbox row. */
export type PulledRow = {
  /** @deprecated Workers count attempts in the ledger. */
  readonly claims?: number
  /** @deprecated The ledger says which handlers have failed. */
  readonly note?: LifeNote
}

/**
 * Reads the attributes that the deprecated `outbox.pull()` stored in an outbox row.
 *
 * `origin` marks a row as meant for a worker rather than for the relay, but `outbox.pull()` did not store it. So if the
 * row has a claim count (`claims`), which only `outbox.pull()` writes, `origin` is derived from the row's key.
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
