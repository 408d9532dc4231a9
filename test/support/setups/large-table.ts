import { asks, type Wire } from '../faults/wire.ts'

export const MEGABYTE = 1024 ** 2

/** From now on, `DescribeTable` reports this size for a table, so that its scans are cut into segments. */
export function enlarge(wire: Wire, tableName: string, megabytes = 40, more: object = {}): () => void {
  return wire.always(asks('DescribeTable', `"${tableName}"`), async (send) => {
    const { Table } = (await send()) as { readonly Table: object }
    return { Table: { ...Table, TableSizeBytes: megabytes * MEGABYTE, ...more } }
  })
}

/** From now on, each page of a scan ends after this many rows. */
export function shortenPages(wire: Wire, Limit: number): () => void {
  return wire.always(asks('Scan', '"Segment"'), (send, { input }) => {
    Object.assign(input, { Limit })
    return send()
  })
}
