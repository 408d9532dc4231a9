import { chunksOf } from '../../base/chunks.ts'
import { isOutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { readLetters } from '../../ledger/store/hold-pages.ts'
import type { RowSummary } from '../row-summary.ts'
import { readRowsWithData } from '../store/dynamo-outbox-rows.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'
import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'

/* Reads the bodies of listed dead letters in pages, so that a caller need not keep all of them in memory. */

/** Where a listed item's body is. A message that exists only in the DLQ cannot be read again, so it keeps its `body`. */
export type BodySource = { readonly row?: RowSummary; readonly letter?: DeadLetter; readonly body?: string | undefined }

export type ItemWithBody = DeadItem & { readonly body?: string }

type Reading = {
  readonly system: CheckedSystem
  readonly bodies: ReadonlyMap<DeadItem, BodySource>
  readonly signal: AbortSignal | undefined
  readonly unchecked: Unchecked
}

/** Unpacks one body, and throws if it is damaged. */
type Unpack = () => string | undefined

/** A body has up to 1 MiB. */
const ITEMS_PER_PAGE = 25

/** Yields all `items` in order. After an abort, they have no body. */
export async function* pagesWithBodies(
  items: readonly DeadItem[],
  reading: Reading,
): AsyncGenerator<readonly ItemWithBody[]> {
  for (const page of chunksOf(items, ITEMS_PER_PAGE))
    yield reading.signal?.aborted ? page : await readPage(page, reading)
}

async function readPage(items: readonly DeadItem[], reading: Reading): Promise<readonly ItemWithBody[]> {
  const { system, bodies, unchecked } = reading
  const sources = items.map((item) => bodies.get(item) ?? {})
  const read = await Promise.all([readRowBodies(system, sources), readLetterBodies(sources)])
  const unpackers = new Map(read.flat())

  return items.map((item, n) => {
    const source = sources[n] ?? {}
    try {
      return { ...item, ...omitUndefined({ body: source.body ?? unpackers.get(source)?.() }) }
    } catch (error) {
      if (!isOutboxError(error)) throw error
      unchecked.add(`the data of ${item.id}: ${error.message.replace(/\.$/, '')}`)
      return item
    }
  })
}

async function readRowBodies(system: CheckedSystem, sources: readonly BodySource[]): Promise<[BodySource, Unpack][]> {
  const own = sources.filter(({ row }) => row !== undefined)
  const found = await readRowsWithData(
    system,
    own.flatMap(({ row }) => row ?? []),
  )
  const bodyOf = ({ row }: BodySource): string | undefined =>
    found.find(({ summary }) => summary.pk === row?.pk && summary.id === row.id)?.body
  return own.map((source) => [source, () => bodyOf(source)])
}

async function readLetterBodies(sources: readonly BodySource[]): Promise<[BodySource, Unpack][]> {
  const own = sources.flatMap((source) => (source.letter === undefined ? [] : { source, letter: source.letter }))
  const unpackers: [BodySource, Unpack][] = []
  for (const some of Map.groupBy(own, ({ letter }) => letter.ledger.tableName).values()) {
    const letters = some.map(({ letter }) => letter)
    const found = letters[0] && (await readLetters(letters[0].ledger, letters))
    for (const [n, { source }] of some.entries()) unpackers.push([source, () => found?.[n]?.().body])
  }
  return unpackers
}
