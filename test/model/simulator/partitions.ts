import type { BatchExecuteStatementInput, BatchGetItemInput } from '@aws-sdk/client-dynamodb'
import type { FakeTable } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { itemSize } from '../../../src/transaction/check-transaction.ts'
import { chance } from './chance.ts'
import { refusal } from './faults.ts'

/** The lasting limits of the outbox table's partitions. They do not apply to its index. */
export type PartitionLimits = {
  /** Returns the share of reads and writes that the hot partition throttles now, from 0 to 1. */
  readonly throttledShare?: () => number
  /** Whether a `BatchGetItem` leaves the keys unprocessed that would take it past 1 MB. */
  readonly stopsAtOneMegabyte?: boolean
}

const MEGABYTE = 1_048_576

/** Whether a partition key is in the hot partition, which has a quarter of the keys. */
export const isHot = (pk: string): boolean => chance(1, 'partition', pk) < 0.25

/**
 * Returns a function that says for each entry of a batch whether the limits reject it. Like DynamoDB, that function
 * throws if it throttles a request that is no batch, or all keys of a read.
 */
export function createPartitions(limits: PartitionLimits, outbox: FakeTable, random: () => number) {
  const { throttledShare = () => 0, stopsAtOneMegabyte = false } = limits

  const isThrottled = (part: object): boolean => {
    const keys = [...JSON.stringify(part).matchAll(/"S":"([KG]#[^"]*)"/g)]
    return keys.some(([, pk = '']) => isHot(pk)) && random() < throttledShare()
  }

  const unprocessed = ({ RequestItems }: BatchGetItemInput): boolean[] => {
    let bytes = 0
    const left = RequestItems?.['outbox']?.Keys?.map((key) => {
      if (isThrottled(key)) return true
      bytes += itemSize(outbox.get(key.pk?.S ?? '', key.sk?.S) ?? {})
      return stopsAtOneMegabyte && bytes > MEGABYTE
    })
    if (left?.every(Boolean)) throw refusal('throttled', 'dynamo')
    return left ?? []
  }

  return (op: string, input: object): readonly boolean[] => {
    if (op === 'BatchGetItem') return unprocessed(input as BatchGetItemInput)
    if (op === 'BatchExecuteStatement') return (input as BatchExecuteStatementInput).Statements?.map(isThrottled) ?? []
    if (!('IndexName' in input) && isThrottled(input)) throw refusal('throttled', 'dynamo')
    return []
  }
}
