import {
  QueryCommand,
  type QueryCommandInput,
  type QueryCommandOutput,
  type ScanCommandOutput,
} from '@aws-sdk/client-dynamodb'
import type { AttributeItem } from './marshal.ts'

/**
 * Reads a query or scan up to its first page that has items, or to its end. An empty page alone does not show that
 * there are none: only a missing `LastEvaluatedKey` does. Passes on the errors of `read`.
 */
export async function firstPage(
  read: (start: { readonly ExclusiveStartKey?: AttributeItem }) => Promise<QueryCommandOutput | ScanCommandOutput>,
): Promise<QueryCommandOutput> {
  let page = await read({})
  while (page.LastEvaluatedKey !== undefined && !page.Count && !page.Items?.length)
    page = await read({ ExclusiveStartKey: page.LastEvaluatedKey })
  return page
}

type Client = {
  send(command: QueryCommand, options?: { readonly abortSignal: AbortSignal }): Promise<QueryCommandOutput>
}

/** {@link firstPage} of a query. */
export function queryFirstPage(
  client: Client,
  query: QueryCommandInput,
  signal?: AbortSignal,
): Promise<QueryCommandOutput> {
  return firstPage((start) => client.send(new QueryCommand({ ...query, ...start }), signal && { abortSignal: signal }))
}
