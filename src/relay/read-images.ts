import type { DispatchRun } from '../dispatch/run.ts'
import { keyOf, type RowImage } from '../table/read-row.ts'
import { keyText, type RowKey } from '../table/row.ts'

/** Reads up to 100 rows, and returns them in a map keyed by `keyText(key)`. Throws if the read fails. */
export async function readImages(
  run: DispatchRun,
  keys: readonly RowKey[],
  mode?: 'bare' | 'consistent',
): Promise<ReadonlyMap<string, RowImage>> {
  const images = await run.callStore((store, signal) => store.readRows(keys, signal, mode))
  return new Map(
    images.flatMap((image) => {
      const key = keyOf(image)
      return key === undefined ? [] : [[keyText(key), image] as const]
    }),
  )
}
