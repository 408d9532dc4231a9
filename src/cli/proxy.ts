import type { ClientRequest } from 'node:http'
import { Agent, type AgentOptions, type RequestOptions } from 'node:https'
import { unescape as percentDecode } from 'node:querystring'
import type { Duplex } from 'node:stream'
import { startTimer, systemClock } from '../base/clock.ts'
import { usageError } from './io.ts'

/*
 * Node.js opens the tunnel, but this file chooses the proxy, as the AWS CLI does. Node.js would ignore a proxy without
 * a scheme, and a domain in `NO_PROXY` would not cover its subdomains.
 */

/**
 * The timeout for opening a tunnel. The general request timeout cannot abort a request that has no socket yet,
 * so this shorter one has to fire first.
 */
const CONNECT_MS = 10_000

/** The first one that is set names the proxy. */
const VARIABLES = ['https_proxy', 'HTTPS_PROXY', 'all_proxy', 'ALL_PROXY']

/** It does not repeat the value, which may contain a password. */
const INVALID_URL =
  'HTTPS_PROXY (or ALL_PROXY) is not a valid URL such as http://user:password@proxy:3128. Percent-encode special characters of the user name and password, such as # as %23.'

/** Returns the proxy for a host, or undefined if the connection should be direct. Throws if its URL is invalid. */
export function proxyFor(host: string, port: number): URL | undefined {
  const given = VARIABLES.map((name) => process.env[name]).find(Boolean)
  if (given === undefined || isExempt(host, port)) return undefined

  const address = given.includes('://') ? given : `http://${given}`
  // A SOCKS proxy is taken to be meant for other programs.
  if (/^socks\w*:\/\//.test(address)) return undefined

  const url = URL.parse(address)
  // An unescaped `/`, `?` or `#` ends the host early. The supposed host is then the start of the credentials.
  if (url === null || !/^https?:$/.test(url.protocol) || (url.pathname + url.search + url.hash).includes('@'))
    throw usageError(INVALID_URL)

  // Node.js throws if a `%` begins no escape.
  for (const part of ['username', 'password'] as const) url[part] = encodeURIComponent(percentDecode(url[part]))
  return url
}

/** Whether `NO_PROXY` lists the host or one of its domains, with its port or without any. */
function isExempt(host: string, port: number): boolean {
  const names = [host, `${host}:${port}`, `[${host}]`, `[${host}]:${port}`].map((name) => `.${name.toLowerCase()}`)
  const entries = (process.env['no_proxy'] || process.env['NO_PROXY'] || '').toLowerCase().split(/[,\s]+/)
  const suffixes = entries.filter(Boolean).map((entry) => entry.replace(/^\*?\.?/, '.'))
  return entries.includes('*') || suffixes.some((suffix) => names.some((name) => name.endsWith(suffix)))
}

type OnSocket = (error: Error | null, socket: Duplex) => void

/** An HTTPS agent that tunnels through the proxy of each host, if it has one. TLS still terminates at that host. */
export class ProxyAgent extends Agent {
  readonly #connectMs: number
  readonly #opening = new Set<Promise<void>>()

  constructor(pool: AgentOptions, connectMs: number = CONNECT_MS) {
    super(pool)
    this.#connectMs = connectMs
  }

  /** Node.js calls this for each request. It would not count the tunnels that are still opening toward `maxSockets`. */
  async addRequest(request: ClientRequest, target: RequestOptions): Promise<void> {
    while (this.#opening.size > 0 && this.#countSockets() >= this.maxSockets) await Promise.race(this.#opening)
    Reflect.get(Agent.prototype, 'addRequest').call(this, request, target)
  }

  #countSockets(): number {
    return this.#opening.size + Object.values(this.sockets).flat().length
  }

  override createConnection(target: RequestOptions, onSocket: OnSocket): Duplex | null | undefined {
    const fail = onSocket as (error: unknown) => void
    try {
      const proxy = proxyFor(target.host ?? '', Number(target.port))
      if (proxy === undefined) return super.createConnection(target)

      const tunnel: Promise<void> = openTunnel(proxy, target, this.#connectMs)
        .then((socket) => onSocket(null, socket), fail)
        .finally(() => this.#opening.delete(tunnel))
      this.#opening.add(tunnel)
    } catch (error) {
      fail(error)
    }
    return undefined
  }
}

async function openTunnel(proxy: URL, target: RequestOptions, connectMs: number): Promise<Duplex> {
  const { promise, resolve, reject } = Promise.withResolvers<Duplex>()
  const agent = new Agent({ proxyEnv: { HTTPS_PROXY: proxy.href } })
  const toProxy = agent.createConnection(target, (error, socket) => {
    if (!error) resolve(socket)
    // An error of another socket comes from the host behind the proxy, as with a wrong certificate.
    else reject(socket === toProxy ? proxyError(proxy, target, error) : error)
  })

  // The agent's own timeout would not cover the TLS handshake in the tunnel.
  const stopTimer = startTimer(systemClock, connectMs, () => reject(proxyError(proxy, target, { code: 'ETIMEDOUT' })))
  try {
    return await promise
  } catch (error) {
    toProxy?.destroy()
    throw error
  } finally {
    stopTimer()
  }
}

function proxyError(proxy: URL, { host, port }: RequestOptions, cause: object): Error {
  const { code, statusCode }: { code?: string; statusCode?: number } = cause
  const failure = (what: string): Error =>
    usageError(`The proxy ${proxy.origin} ${what}. Check HTTPS_PROXY, ALL_PROXY and NO_PROXY.`)

  if (statusCode === 407) return failure('wants another user name or password')
  if (statusCode) return failure(`refused ${host}:${port} with ${statusCode}`)

  const hint = proxy.protocol === 'https:' ? '. If it does not use TLS, begin its URL with http://' : ''
  // With a `code`, the SDK retries a network error.
  return Object.assign(failure(`cannot be reached (${code})${hint}`), { code })
}
