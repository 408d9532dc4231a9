import { once } from 'node:events'
import { createServer, request as forward } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { onTestFinished, vi } from 'vitest'

/** `silent`: the request takes effect, but gets no response. `denied`: it has no effect. */
export type Fate = 'answered' | 'silent' | 'denied'

export type Gate = { decide: (action: string, body: string) => Fate | Promise<Fate> }

/**
 * Puts a server between the CLI and the local services that `connectCommand` has named. `decide` can delay each request,
 * and chooses its fate.
 */
export async function openGate(): Promise<Gate> {
  const gate: Gate = { decide: () => 'answered' }
  for (const name of ['AWS_ENDPOINT_URL_DYNAMODB', 'AWS_ENDPOINT_URL_SQS']) {
    const target = process.env[name] ?? ''
    const server = createServer(async (request, response) => {
      const { method, headers } = request
      const body = await buffer(request).catch(() => undefined)
      if (body === undefined) return
      const fate = await gate.decide(String(headers['x-amz-target']).replace(/^.*\./, ''), String(body))
      if (fate === 'denied') return void response.writeHead(400).end('{"__type":"AccessDeniedException"}')
      forward(target, { method, headers }, (answer) =>
        fate === 'silent' ? answer.resume() : answer.pipe(response.writeHead(answer.statusCode ?? 500, answer.headers)),
      )
        .on('error', () => response.destroy())
        .end(body)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    vi.stubEnv(name, `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    onTestFinished(() => server.close().closeAllConnections())
  }
  return gate
}
