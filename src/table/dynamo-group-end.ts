import type { QueryCommand, QueryCommandInput, QueryCommandOutput } from '@aws-sdk/client-dynamodb'
import { queryFirstPage } from '../aws/first-page.ts'
import { OutboxError } from '../base/errors.ts'
import { SEQUENCE_DIGITS } from '../event/event.ts'
import { isOrderedKey, itemKey, rowState } from './row.ts'

/** A group's newest row, behind which a producer or a firing timer writes the next one. */
export type GroupEnd = {
  readonly highest: number
  /** Whether workers have yet to finish that row: it is pending for them, or it is their dead letter. */
  readonly awaitsWorkers: boolean
}

/**
 * The search for a group's newest event first reads a single row. If that row is not an event, it continues with this
 * many rows per query.
 */
const FURTHER_ROWS = 100
const MAX_PAGES = 20

/**
 * Reads the end of the group `pk`, with a strongly consistent query. Returns undefined if the group has no rows. Throws
 * `UNAVAILABLE` if too many rows of another program are in the way, and passes on the errors of `send`.
 */
export async function readGroupEnd(
  send: (command: QueryCommand) => Promise<QueryCommandOutput>,
  tableName: string,
  pk: string,
): Promise<GroupEnd | undefined> {
  // Usually the first row is the newest event. Rows that other programs put under the group's key are ignored.
  let after: string | undefined
  for (let page = 0; page < MAX_PAGES; page++) {
    const { Items = [] } = await queryFirstPage({ send }, newestQuery(tableName, pk, after))
    if (Items.length === 0) return undefined

    const newest = Items.find(({ sk }) => isOrderedKey({ pk, sk: sk?.S ?? '' }))
    if (newest !== undefined) {
      const { sk, shard, origin } = newest
      const state = rowState(shard?.S)
      return { highest: Number(sk?.S), awaitsWorkers: state === 'worker' || (state === 'dead' && origin !== undefined) }
    }
    after = Items.at(-1)?.['sk']?.S ?? ''
  }

  const message = `Cannot find the newest event of a group in the table ${tableName}: more than ${(MAX_PAGES - 1) * FURTHER_ROWS} rows of another program have the group's key. Move these rows to another table.`
  throw new OutboxError('UNAVAILABLE', message)
}

function newestQuery(tableName: string, pk: string, after: string | undefined): QueryCommandInput {
  return {
    TableName: tableName,
    KeyConditionExpression: 'pk = :pk AND sk BETWEEN :first AND :last',
    ExpressionAttributeNames: { '#shard': 'shard', '#origin': 'origin' },
    ExpressionAttributeValues: {
      ':pk': { S: pk },
      ':first': { S: '0'.repeat(SEQUENCE_DIGITS) },
      ':last': { S: '9'.repeat(SEQUENCE_DIGITS) },
    },
    ProjectionExpression: 'sk, #shard, #origin',
    ScanIndexForward: false,
    Limit: after === undefined ? 1 : FURTHER_ROWS,
    ConsistentRead: true,
    ...(after === undefined ? {} : { ExclusiveStartKey: itemKey({ pk, sk: after }) }),
  }
}
