import type { ScanInput } from '@aws-sdk/client-dynamodb'
import { createExpressions } from '../../../../src/testing/dynamodb/dynamo-expressions.ts'
import type { DynamoItem } from '../../../../src/testing/dynamodb/dynamo-values.ts'
import { itemSize } from '../../../../src/transaction/check-transaction.ts'

/** A table of `rows` rows, too many for the fake. The `groups` exist, and all other rows are like `other`. */
export type Sample = {
  readonly rows: number
  readonly groups: readonly (readonly DynamoItem[])[]
  readonly other: DynamoItem
}

const PAGE_BYTES = 1024 ** 2
const OTHER = 'K#shop/other-'

/** Answers `DescribeTable` and the segments of a scan, as a new on-demand table would. */
export function openSampleTable({ rows, groups, other }: Sample) {
  const rowBytes = itemSize(other)
  const groupSize = groups[0]?.length ?? 1
  /** Where the `n`th of `count` even parts of the table begins. No group spans two of them. */
  const placeOf = (n: number, count: number): number => Math.floor((n * rows) / count / groupSize) * groupSize
  const byPlace = new Map(groups.flatMap((group, g) => group.map((row, n) => [placeOf(g, groups.length) + n, row])))
  const places = new Map(Array.from(byPlace, ([place, { pk, sk }]) => [`${pk?.S} ${sk?.S}`, place]))

  const scan = (input: ScanInput): object => {
    const {
      Segment = 0,
      TotalSegments = 1,
      ExclusiveStartKey: start,
      Limit = Math.floor(PAGE_BYTES / rowBytes),
    } = input
    const after =
      start && (places.get(`${start['pk']?.S} ${start['sk']?.S}`) ?? Number(start['pk']?.S?.slice(OTHER.length)))
    const from = after === undefined ? placeOf(Segment, TotalSegments) : after + 1
    const end = placeOf(Segment + 1, TotalSegments)
    const to = Math.min(end, from + Limit)

    const passes = createExpressions(input as never).condition(input.FilterExpression)
    const existing = Array.from({ length: to - from }, (_, n) => byPlace.get(from + n) ?? []).flat()
    if (existing.length < to - from && passes(other)) throw new Error('the scan downloads rows that it has no use for')

    const { pk, sk } = byPlace.get(to - 1) ?? { pk: { S: `${OTHER}${to - 1}` }, sk: { S: '-' } }
    return {
      Items: existing.filter(passes),
      ScannedCount: to - from,
      ConsumedCapacity: { CapacityUnits: Math.ceil(((to - from) * rowBytes) / 4096) / 2 },
      ...(to < end && { LastEvaluatedKey: { pk, sk } }),
    }
  }

  const description = {
    ItemCount: rows,
    TableSizeBytes: rows * rowBytes,
    BillingModeSummary: { BillingMode: 'PAY_PER_REQUEST' },
    WarmThroughput: { ReadUnitsPerSecond: 12_000 },
  }
  return { scan, description }
}
