import { WAITING } from './row.ts'

/** A filter pattern of an event source mapping, before it is written as JSON. */
export type StreamFilter = Readonly<Record<string, unknown>>

type Selection = {
  /** The relay's own Region, and then those that it takes over. */
  readonly regions: readonly string[]
  /** Whether the relay has a queue for wake-ups. */
  readonly wakeUps: boolean
  /** Whether the table may have replicas. */
  readonly globalTable: boolean
}

/** The changes that invoke the relay. Constructs, `doctor` and the test kit all use these filters. */
export function streamFilters({ regions, wakeUps, globalTable }: Selection): readonly StreamFilter[] {
  const region = { S: [...regions] }
  const shard = { S: [{ prefix: 'p#' }, ...(wakeUps ? [{ prefix: WAITING }] : [])] }
  const inserted = { eventName: ['INSERT'], dynamodb: { NewImage: { shard, region } } }
  const replaced = {
    eventName: ['MODIFY'],
    dynamodb: {
      OldImage: { pk: { S: [{ prefix: 'G#' }] }, shard: { S: [{ exists: true }] }, region },
      NewImage: { region: { S: [{ 'anything-but': regions.slice(0, 1) }] } },
    },
  }
  return globalTable ? [inserted, replaced] : [inserted]
}
