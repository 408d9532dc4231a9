import type { RowImage } from '../../../table/read-row.ts'
import { valuesOf } from '../../one-or-many.ts'
import type { ReplayOptions } from '../selection/replay-options.ts'
import { namesIn } from '../selection/select-row.ts'

const FIELDS = ['source', 'type', 'group'] as const

/** The values of the `source`, `type` and `group` filters that matched no event. @opaque */
export type Unmatched = { readonly [Field in (typeof FIELDS)[number]]?: readonly string[] }

type Matches = { readonly notice: (image: RowImage) => void; readonly unmatched: () => Unmatched | undefined }

export function looksLikeList(names: readonly string[]): boolean {
  return names.length > 1 || names.some((name) => name.includes(','))
}

/**
 * Tracks filter values that match no event. This reveals mistakes that the event count would not: a typo in one entry
 * of a list, or several names passed as one comma-separated string.
 */
export function watchMatches(
  options: Pick<ReplayOptions, (typeof FIELDS)[number]>,
  isWatched: (names: readonly string[]) => boolean = looksLikeList,
): Matches {
  let unseen = FIELDS.flatMap((field) => {
    const names = valuesOf(options[field])
    return isWatched(names) ? names.map((name) => ({ field, name })) : []
  })

  return {
    notice: (image) => {
      if (unseen.length === 0) return
      const names = namesIn(image)
      unseen = unseen.filter(({ field, name }) => !names[field].includes(name))
    },
    unmatched: () => {
      const fields = [...Map.groupBy(unseen, ({ field }) => field)]
      if (fields.length === 0) return undefined
      return Object.fromEntries(fields.map(([field, names]) => [field, names.map(({ name }) => name)]))
    },
  }
}
