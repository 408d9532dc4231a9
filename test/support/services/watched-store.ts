type Call = (...given: never[]) => Promise<unknown>

export type StoreWatch = {
  /** Calls so far, by method. */
  readonly calls: Map<string, number>
  /** How many rows and entries the reads returned, by method. */
  readonly rowsRead: Map<string, number>
  /** The highest number of rows that one read returned. */
  readonly largestRead: () => number
}

/** Counts the calls of a store. `meet` runs instead of each call, and can make it. */
export function watchStore<Store extends object>(
  store: Store,
  meet: (method: string, call: () => Promise<unknown>) => Promise<unknown>,
): Store & StoreWatch {
  const calls = new Map<string, number>()
  const rowsRead = new Map<string, number>()
  let largest = 0
  const add = (counts: Map<string, number>, name: string, more: number) =>
    void counts.set(name, (counts.get(name) ?? 0) + more)
  const watched = Object.entries(store).map(([name, call]: [string, Call]) => {
    const count = async (...given: never[]): Promise<unknown> => {
      add(calls, name, 1)
      const answer = await meet(name, () => call(...given))
      const rows = name.startsWith('read') ? [answer, ...Object.values(answer ?? {})].find(Array.isArray) : undefined
      if (rows === undefined) return answer
      add(rowsRead, name, rows.length)
      largest = Math.max(largest, rows.length)
      return answer
    }
    return [name, count]
  })
  return { ...(Object.fromEntries(watched) as Store), calls, rowsRead, largestRead: () => largest }
}
