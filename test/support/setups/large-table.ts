import { DescribeTableCommand, DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { onTestFinished, vi } from 'vitest'
import { asks, type Wire } from '../faults/wire.ts'

export const MEGABYTE = 1024 ** 2

/** From now on, `DescribeTable` reports this size for a table, so that its scans are cut into segments. */
export function enlarge(wire: Wire, tableName: string, megabytes = 40, more: object = {}): () => void {
  return wire.always(asks('DescribeTable', `"${tableName}"`), async (send) => {
    const { Table } = (await send()) as { readonly Table: object }
    return { Table: { ...Table, TableSizeBytes: megabytes * MEGABYTE, ...more } }
  })
}

/**
 * Like `enlarge`, for every table and every client of the SDK, such as the CLI's. The default is just too large for a
 * scan without `--scan`. A scan takes one request for each segment, so a gigabyte takes seconds.
 */
export function enlargeAll(megabytes = 17): () => void {
  const { send } = DynamoDBClient.prototype
  const described = { Table: { TableSizeBytes: megabytes * MEGABYTE } }
  const spy = vi.spyOn(DynamoDBClient.prototype, 'send').mockImplementation(function (this: unknown, ...args) {
    return args[0] instanceof DescribeTableCommand ? Promise.resolve(described) : Reflect.apply(send, this, args)
  })
  const restore = (): void => spy.mockRestore()
  onTestFinished(restore)
  return restore
}

/** From now on, each page of a scan ends after this many rows. */
export function shortenPages(wire: Wire, Limit: number): () => void {
  return wire.always(asks('Scan', '"Segment"'), (send, { input }) => {
    Object.assign(input, { Limit })
    return send()
  })
}
