import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'

const CALLS_PER_SECOND = 50

/** Plays a mail provider on your machine. It refuses the 51st call of a second, and never answers each `hangsEvery`th mail. */
export async function startProvider({ port = 0, hangsEvery = 500 } = {}) {
  /** The recipient of each idempotency key. A repeated key sends no second mail. */
  const mails = new Map<unknown, string>()
  const counts = { calls: 0, refused: 0, hung: 0 }
  let recent: number[] = []

  const server = createServer(async (request, response) => {
    counts.calls += 1
    recent = recent.filter((time) => time > performance.now() - 1000)
    if (recent.length >= CALLS_PER_SECOND) {
      counts.refused += 1
      return response.writeHead(429, { 'Retry-After': '1' }).end()
    }
    recent.push(performance.now())
    const body = await text(request)
      .then(JSON.parse)
      .catch(() => undefined)
    const key = request.headers['idempotency-key']
    if (typeof body?.to !== 'string' || key === undefined) return response.writeHead(400).end()
    if (mails.has(key)) return response.end()
    mails.set(key, body.to)
    if (mails.size % hangsEvery !== 0) return response.end()
    // The mail is sent, and the caller does not learn it.
    counts.hung += 1
    return undefined
  })
  await once(server.listen(port, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    counts,
    recipients: () => [...mails.values()],
    stop: () => server.close().closeAllConnections(),
  }
}
