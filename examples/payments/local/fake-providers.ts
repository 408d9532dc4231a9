import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { type Answer, FakeStripe } from './fake-stripe.ts'

const KEY_LIFETIME_MS = 24 * 3_600_000

/** Replaces the response to one request. `run` carries the request out, and `'lost'` closes the connection. */
export type Fault = (run: () => Answer) => Answer | 'lost' | Promise<Answer | 'lost'>

/** An error with the fields of both Stripe and Resend. */
export function failure(status: number, name: string): Answer {
  return { status, body: { error: { type: name, message: name }, statusCode: status, name, message: name } }
}

/**
 * Plays Stripe and Resend on 127.0.0.1. It forgets an idempotency key after a day. Until then, it rejects the key with another
 * body or during its first request, and repeats the first response, even a 500 from Stripe whose request completes later.
 */
export class FakeProviders {
  readonly stripe = new FakeStripe()
  readonly mails: { to: string; subject: string; text: string }[] = []
  /** The fault for the next request to a route, such as `POST /v1/payment_intents/:id/confirm`. */
  readonly faults = new Map<string, Fault>()
  /** An outage of all routes, or of one. */
  isDown = false
  downRoute: string | undefined
  readonly #apiKeys: { stripe: string; resend: string }
  readonly #seen = new Map<string, { request: string; answer: Answer; until: number }>()
  readonly #server = createServer(async (request, response) => {
    const answer = await this.#answer(request).catch((error) => failure(400, String(error)))
    if (answer === 'lost') return response.destroy()
    return response
      .writeHead(answer.status)
      .end(typeof answer.body === 'string' ? answer.body : JSON.stringify(answer.body))
  })

  constructor(apiKeys: { stripe: string; resend: string }) {
    this.#apiKeys = apiKeys
  }

  /** Returns the port. */
  async start(port = 0): Promise<number> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening')
    return (this.#server.address() as AddressInfo).port
  }

  stop(): void {
    this.#server.close().closeAllConnections()
  }

  async #answer(incoming: IncomingMessage): Promise<Answer | 'lost'> {
    const body = await text(incoming)
    const { pathname, search } = new URL(incoming.url ?? '', 'http://127.0.0.1')
    const id = pathname.split('/')[3] ?? ''
    const route = `${incoming.method} ${id ? pathname.replace(id, ':id') : pathname}`
    const isMail = route === 'POST /emails'
    const apiKey = isMail ? this.#apiKeys.resend : this.#apiKeys.stripe
    if (this.isDown || this.downRoute === route) return { status: 503, body: 'Service Unavailable' }
    if (incoming.headers.authorization !== `Bearer ${apiKey}`) return failure(401, 'invalid_api_key')

    const key = String(incoming.headers['idempotency-key'] ?? randomUUID())
    const request = `${pathname} ${body}`
    const seen = this.#seen.get(key)
    if (seen && seen.until > Date.now()) {
      if (seen.request === request) return seen.answer
      return isMail ? failure(409, 'invalid_idempotent_request') : failure(400, 'idempotency_error')
    }
    const remember = (answer: Answer): Answer => {
      this.#seen.set(key, { request, answer, until: Date.now() + KEY_LIFETIME_MS })
      return answer
    }
    const params = Object.fromEntries(new URLSearchParams(body || search))
    let hasCachedError = false
    const run = (): Answer => {
      const answer = isMail ? this.#send(body) : this.stripe.handle(route, id, params)
      return hasCachedError ? answer : remember(answer)
    }

    const fault = this.faults.get(route)
    if (!fault) return run()
    this.faults.delete(route)
    const inUse = remember(failure(409, isMail ? 'concurrent_idempotent_requests' : 'idempotency_error'))
    const answer = await fault(run)
    if (this.#seen.get(key)?.answer === inUse) this.#seen.delete(key)
    if (answer === 'lost' || answer.status !== 500 || isMail) return answer
    hasCachedError = true
    return remember(answer)
  }

  #send(body: string): Answer {
    const { from, to, subject, text } = JSON.parse(body)
    if (!from || !subject || !String(to).includes('@')) return failure(422, 'validation_error')
    this.mails.push({ to, subject, text })
    return { status: 200, body: { id: randomUUID() } }
  }
}
