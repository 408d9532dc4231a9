/**
 * An event counts as new until the sweeper could have sent it for this many milliseconds, which is enough for one
 * sweep.
 */
const NEW_MS = 90_000

type ClassFields = Readonly<Partial<Record<'source' | 'type', string | undefined>>> & {
  readonly due?: number | undefined
}

/**
 * Returns the class of an event. A destination can keep failing for some events only, and those tend to share a source
 * and a type. They also grow old in the table, so new events are a class of their own.
 */
export function classOf({ source = '', type = '', due = 0 }: ClassFields, now: number): string {
  return `${now - due < NEW_MS ? 'new' : 'old'} ${source} ${type}`
}

/**
 * Orders items so that their classes take turns: the first of each class, then the second of each, and so on. `start`
 * rotates each class: with 0.5, a class begins in its middle.
 */
export function interleaveByClass<Item>(
  items: Iterable<Item>,
  classOfItem: (item: Item) => string,
  start = 0,
): readonly Item[] {
  const turns: Item[][] = []
  for (const alike of Map.groupBy(items, classOfItem).values()) {
    const first = Math.floor(start * alike.length)
    for (const [turn, item] of [...alike.slice(first), ...alike.slice(0, first)].entries()) {
      turns[turn] ??= []
      turns[turn].push(item)
    }
  }
  return turns.flat()
}
