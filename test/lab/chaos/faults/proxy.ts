import { createServer, type IncomingHttpHeaders } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { listen } from '../../../../src/testing/dynamodb/dynamo-engine.ts'

export type Service = 'dynamo' | 'sqs'
export type Json = Readonly<Record<string, unknown>>

/** One request of a process on its way to an engine. */
export type AwsRequest = {
  readonly process: string
  /** The process's name without the number at its end: `writer#12` and `writer#13` are writers. */
  readonly role: string
  /** The number of the request within its process. */
  readonly n: number
  readonly service: Service
  /** The name that the service uses, such as `SendMessageBatch`. */
  readonly operation: string
  /** The operation, and its purpose if that is known: `BatchExecuteStatement done`. */
  readonly label: string
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
  /** The body, parsed when it is first used. */
  readonly input: () => Json
}

export type Answer = {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: Buffer
}

type RequestHead = Pick<AwsRequest, 'process' | 'n' | 'headers' | 'body'>

export function toRequest({ process, n, headers, body }: RequestHead): AwsRequest {
  const [prefix = '', operation = ''] = String(headers['x-amz-target']).split('.')
  let parsed: Json | undefined
  return {
    process,
    n,
    headers,
    body,
    operation,
    role: process.replace(/[-#]\d+$/, ''),
    service: prefix === 'AmazonSQS' ? 'sqs' : 'dynamo',
    label: labelOf(operation, body),
    input: () => {
      parsed ??= JSON.parse(body.toString()) as Json
      return parsed
    },
  }
}

function labelOf(operation: string, body: Buffer): string {
  if (operation === 'Query' && body.includes('"IndexName"')) return 'Query index'
  if (operation !== 'BatchExecuteStatement') return operation
  if (body.includes('"Statement":"INSERT')) return `${operation} claim`
  // Statements of the ledger set a status. The marks of the relay do not.
  return `${operation} ${/\{"S":"(running|alone|failed|dead|done)"\}/.exec(body.toString('latin1'))?.[1] ?? 'mark'}`
}

export type Proxy = { readonly url: string; readonly close: () => Promise<void> }

/**
 * An HTTP server on 127.0.0.1 for both services. The first part of the path is the name of the process. If the handler
 * returns nothing or throws, the connection breaks.
 */
export async function openProxy(handle: (request: AwsRequest) => Promise<Answer | undefined>): Promise<Proxy> {
  const asked = new Map<string, number>()
  const server = createServer(async (incoming, response) => {
    try {
      const { headers } = incoming
      const process = decodeURIComponent(incoming.url?.split('/')[1] ?? '')
      const n = (asked.get(process) ?? 0) + 1
      asked.set(process, n)
      const answer = await handle(toRequest({ process, n, headers, body: await buffer(incoming) }))
      if (answer === undefined) response.destroy()
      else response.writeHead(answer.status, answer.headers).end(answer.body)
    } catch {
      response.destroy()
    }
  })
  server.keepAliveTimeout = 120_000
  const port = await listen(server)
  return {
    url: `http://127.0.0.1:${port}`,
    close: async () => {
      server.closeAllConnections()
      await new Promise((resolve) => server.close(resolve))
    },
  }
}

const ANSWER_HEADERS = ['content-type', 'x-amzn-requestid', 'x-amzn-query-error']

/** Sends a request to its engine. Rejects if the engine cannot be reached. `input` replaces the body. */
export function forwardTo(engines: Readonly<Record<Service, string>>) {
  return async ({ service, headers, body }: AwsRequest, input?: Json): Promise<Answer> => {
    const response = await fetch(engines[service], {
      method: 'POST',
      body: input === undefined ? new Uint8Array(body) : JSON.stringify(input),
      headers: {
        'content-type': 'application/x-amz-json-1.0',
        'x-amz-target': String(headers['x-amz-target']),
        authorization: headers.authorization ?? '',
        'x-amz-date': String(headers['x-amz-date']),
      },
    })
    const passed = ANSWER_HEADERS.flatMap((name) => {
      const value = response.headers.get(name)
      return value === null ? [] : [[name, value]]
    })
    return {
      status: response.status,
      headers: Object.fromEntries(passed),
      body: Buffer.from(await response.arrayBuffer()),
    }
  }
}
