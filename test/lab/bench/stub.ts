import { fork } from 'node:child_process'
import { createHash, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { json } from 'node:stream/consumers'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'

/** A table in which no row is found. */
export const EMPTY_TABLE = 'empty'

type Counts = Readonly<Record<string, number>>

/** The requests since the last call, and the entries, statements or writes in them, by action. And the new connections. */
export type StubCounts = { readonly requests: Counts; readonly items: Counts; readonly connections: number }

export type Stub = {
  readonly endpoint: string
  readonly queueUrl: string
  readonly counts: () => Promise<StubCounts>
  readonly stop: () => void
}

/**
 * Plays SQS and DynamoDB. It accepts everything at once, and stores only a consumer's list of versions. Each other row
 * that is read by its key is pending.
 *
 * It runs in its own process, so that only the CPU of the clients is measured. `peers.test.ts` checks that the requests
 * are valid. `pem`: a file with a key and its certificate, for HTTPS.
 */
export async function startStub(pem?: string): Promise<Stub> {
  const child = fork(import.meta.filename, pem === undefined ? [] : [pem])
  const [port] = await once(child, 'message')
  const endpoint = `${pem === undefined ? 'http' : 'https'}://127.0.0.1:${port}`
  return {
    endpoint,
    queueUrl: `${endpoint}/000000000000/bench.fifo`,
    counts: async () => {
      child.send('counts')
      return (await once(child, 'message'))[0]
    },
    stop: () => child.disconnect(),
  }
}

type Entry = { readonly Id: string; readonly MessageBody?: string }
type Body = {
  readonly Entries?: readonly Entry[]
  readonly Statements?: readonly object[]
  readonly TransactItems?: readonly object[]
  readonly RequestItems?: Readonly<Record<string, { readonly Keys?: readonly Key[] }>>
  readonly Key?: Key
  readonly ExpressionAttributeValues?: Readonly<Record<string, object>>
}
type Key = { readonly sk?: { readonly S?: string } }

/** By sort key. Without them, each new process would take itself for a new deployment. */
const versionLists = new Map<string | undefined, object>()

function answer({ Entries, Statements, RequestItems, Key, ExpressionAttributeValues: values = {} }: Body): object {
  if (':versions' in values)
    versionLists.set(Key?.sk?.S, { ...Key, token: values[':token'], versions: values[':versions'] })
  if (RequestItems !== undefined) {
    const rows = Object.entries(RequestItems).map(([table, { Keys = [] }]) => [
      table,
      Keys.flatMap(
        (key) => versionLists.get(key.sk?.S) ?? (table === EMPTY_TABLE ? [] : { ...key, shard: { S: 'p#00' } }),
      ),
    ])
    return { Responses: Object.fromEntries(rows), UnprocessedKeys: {} }
  }
  if (Statements !== undefined) return { Responses: Statements.map(() => ({ TableName: 'bench' })) }
  if (Entries === undefined) return {}
  const Successful = Entries.map(({ Id, MessageBody }) => {
    if (MessageBody === undefined) return { Id }
    const MD5OfMessageBody = createHash('md5').update(MessageBody).digest('hex')
    return { Id, MessageId: randomUUID(), MD5OfMessageBody, SequenceNumber: '18849496460467696128' }
  })
  return { Successful, Failed: [] }
}

async function serve(pem: string | undefined): Promise<void> {
  let counts = { requests: {} as Record<string, number>, items: {} as Record<string, number>, connections: 0 }
  const listener: RequestListener = async (request, response) => {
    const body = (await json(request)) as Body
    const action = String(request.headers['x-amz-target']).split('.')[1] ?? ''
    const { length } = body.Entries ?? body.Statements ?? body.TransactItems ?? [body]
    counts.requests[action] = (counts.requests[action] ?? 0) + 1
    counts.items[action] = (counts.items[action] ?? 0) + length
    response.setHeader('content-type', 'application/x-amz-json-1.0').end(JSON.stringify(answer(body)))
  }
  const key = pem === undefined ? undefined : readFileSync(pem)
  const server = key === undefined ? createServer(listener) : createTlsServer({ key, cert: key }, listener)
  server.on('connection', () => (counts.connections += 1))
  server.keepAliveTimeout = 60_000
  process.on('disconnect', () => process.exit())
  process.on('message', () => {
    process.send?.(counts)
    counts = { requests: {}, items: {}, connections: 0 }
  })
  process.send?.(await listen(server))
}

if (process.argv[1] === import.meta.filename) await serve(process.argv[2])
