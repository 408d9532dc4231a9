import { SCHEDULED_PREFIX } from './row.ts'

/** A filter pattern of an event source mapping, before it is written as JSON. */
export type StreamFilter = Readonly<Record<string, unknown>>

type FilterOptions = {
  /** The relay's own Region, followed by any Regions whose events it sends during a failover. `exists` matches all. */
  readonly regions: readonly (string | { readonly exists: true })[]
  /**
   * Whether the relay has an SQS queue for timers. If so, a new scheduled row must invoke the relay too, so that it can
   * send a delayed message for the timer.
   */
  readonly wakeUps: boolean
  /** Whether the table may have replicas. */
  readonly globalTable: boolean
}

/**
 * Returns the event source mapping's filters, which select the stream records that invoke the relay. The CDK
 * constructs, the `doctor` command and the test kit all use them.
 */
export function streamFilters({ regions, wakeUps, globalTable }: FilterOptions): readonly StreamFilter[] {
  const region = { S: [...regions] }
  const shard = { S: [{ prefix: 'p#' }, ...(wakeUps ? [{ prefix: SCHEDULED_PREFIX }] : [])] }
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
