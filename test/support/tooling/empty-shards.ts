import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { setImmediate } from 'node:timers'
import { DynamoDBClient, type QueryCommandInput, type ScanCommandOutput } from '@aws-sdk/client-dynamodb'
import { httpRequest } from '../../../src/testing/http-request.ts'
import { commandName } from '../fast-client.ts'

type Items = NonNullable<ScanCommandOutput['Items']>
type Command = { readonly input: QueryCommandInput }
type Send = (this: DynamoDBClient, command: Command, options?: { readonly abortSignal?: AbortSignal }) => unknown

/** An index with more items is left to the queries. */
const MOST_ITEMS = 50
const UNSHARED_QUERIES = 100
const HEADERS = {
  'content-type': 'application/x-amz-json-1.0',
  'x-amz-target': 'DynamoDB_20120810.Scan',
  'x-amz-date': '20260101T000000Z',
  authorization:
    'AWS4-HMAC-SHA256 Credential=t/20260101/us-east-1/dynamodb/aws4_request, SignedHeaders=host, Signature=t',
}
// Taken now, because tests fake the timers.
const [soon, nextTick] = [setImmediate, process.nextTick]
const usualSteps = new DynamoDBClient({}).middlewareStack.identify().length
/** Of the engines that this process has started. */
const engines = new Set<string>()

/**
 * Most requests of the tests ask an engine for a shard of an index, and find it empty. With this, queries that are sent
 * together, or right after each other, share one scan of the index. Those whose shard is empty get the answer that the
 * engine would have given at that moment. All other requests are sent as usual.
 */
export function shareReadsOfEmptyShards(): void {
  subscribe('child_process', (message) => noteEngine((message as { process: ChildProcess }).process))
  const send = DynamoDBClient.prototype.send as unknown as Send
  const share: Send = function (...given) {
    const [command, options] = given
    const { IndexName, KeyConditionExpression = '', ...input } = command.input
    const [, name = '', value = ''] = /^(\S+) = (:\w+)/.exec(KeyConditionExpression) ?? []
    const shard = input.ExpressionAttributeValues?.[value]?.S
    if (commandName(command) !== 'Query' || !IndexName || !shard || engines.size === 0) return send.apply(this, given)
    const attribute = input.ExpressionAttributeNames?.[name] ?? name
    return itemsOf(this, command.input).then((items) =>
      !items || options?.abortSignal?.aborted || items.some((item) => item[attribute]?.S === shard)
        ? send.apply(this, given)
        : {
            $metadata: { httpStatusCode: 200 },
            Count: 0,
            ScannedCount: 0,
            ...(input.Select !== 'COUNT' && { Items: [] }),
          },
    )
  }
  Object.assign(DynamoDBClient.prototype, { send: share })
}

function noteEngine(child: ChildProcess): void {
  child.once('spawn', () => {
    const [command, , host, , port] = child.spawnargs.slice(-5)
    if (command !== 'serve' || !child.spawnargs.some((text) => text.includes('dynoxide'))) return
    engines.add(`${host}:${port}`)
    child.once('exit', () => engines.delete(`${host}:${port}`))
  })
}

type Index = {
  /** The scan that a query can share. */
  items?: Promise<Items | undefined> | undefined
  /** How many of the next queries are sent without a scan. */
  unshared: number
}
const indexes = new WeakMap<DynamoDBClient, Map<string, Index>>()

/** All items of the index, or undefined if the query has to be sent. */
async function itemsOf(
  client: DynamoDBClient,
  { TableName, IndexName }: QueryCommandInput,
): Promise<Items | undefined> {
  const host = await hostOf(client).catch(() => '')
  if (!engines.has(host)) return undefined
  const body = JSON.stringify({ TableName, IndexName, Limit: MOST_ITEMS })
  const known = indexes.get(client) ?? new Map<string, Index>()
  const index = known.get(body) ?? { unshared: 0 }
  indexes.set(client, known.set(body, index))
  if (index.unshared-- > 0) return undefined
  index.items ??= scanSoon(client, index, () => scan(host, body))
  return index.items
}

async function scanSoon(
  client: DynamoDBClient,
  index: Index,
  read: () => Promise<Items | undefined>,
): Promise<Items | undefined> {
  await new Promise((resolve) => soon(resolve))
  index.items = undefined
  // A test that has added a middleware wants to see each request.
  const isWatched = client.middlewareStack.identify().length !== usualSteps
  const items = isWatched ? undefined : await read().catch(() => undefined)
  if (items === undefined) index.unshared = UNSHARED_QUERIES
  else if (index.items === undefined) {
    // A loop over the shards goes on with this scan, until it has to wait for anything else.
    index.items = Promise.resolve(items)
    nextTick(() => {
      index.items = undefined
    })
  }
  return items
}

async function hostOf({ config }: DynamoDBClient): Promise<string> {
  const own = await config.endpoint?.()
  return own ? `${own.hostname}:${own.port}` : new URL((await config.serviceConfiguredEndpoint?.()) ?? '').host
}

async function scan(host: string, body: string): Promise<Items | undefined> {
  const answer = await httpRequest(`http://${host}`, { method: 'POST', headers: HEADERS, body })
  const { Items, LastEvaluatedKey } = JSON.parse(answer.body) as ScanCommandOutput
  return LastEvaluatedKey ? undefined : Items
}
