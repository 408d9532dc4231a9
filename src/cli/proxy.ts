import type { ClientRequest } from 'node:http'
import type { AgentOptions } from 'node:https'
import type { Socket } from 'node:net'
import { unescape as percentDecode } from 'node:querystring'
import { type ConnectionOptions, connect } from 'node:tls'
import type { Url } from 'node:url'
import { Agent, type AgentConnectOpts } from 'agent-base'
import { HttpsProxyAgent } from 'https-proxy-agent'
import { getProxyForUrl } from 'proxy-from-env'
import { usageError } from './io.ts'

/**
 * The timeout for connecting to the proxy. The general request timeout cannot abort a request that has no socket yet,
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
  // As with curl and the AWS CLI, a domain in `NO_PROXY` covers its subdomains.
  const domains = host.split('.').map((_, n, labels) => labels.slice(n).join('.'))
  const isDirect = (domain: string): boolean =>
    getProxyForUrl({ protocol: 'https:', host: domain, port: String(port) } as Url) === ''
  if (domains.some(isDirect)) return undefined

  // The library would take a proxy without a scheme for `https://`. The AWS CLI takes it for `http://`.
  const given = VARIABLES.map((name) => process.env[name]).find(Boolean) ?? ''
  const address = given.includes('://') ? given : `http://${given}`
  // A SOCKS proxy is taken to be meant for other programs.
  if (/^socks\w*:\/\//.test(address)) return undefined

  const url = URL.parse(address)
  // An unescaped `/`, `?` or `#` ends the host early. The supposed host is then the start of the credentials.
  if (url === null || !/^https?:$/.test(url.protocol) || (url.pathname + url.search + url.hash).includes('@'))
    throw usageError(INVALID_URL)
  return url
}

/** An HTTPS agent that tunnels through the proxy of each host, if it has one. TLS still terminates at that host. */
export class ProxyAgent extends Agent {
  readonly #connectMs: number

  constructor(pool: AgentOptions, connectMs: number = CONNECT_MS) {
    super(pool)
    this.#connectMs = connectMs
    this.protocol = 'https:'
  }

  override isSecureEndpoint(): boolean {
    return true
  }

  override connect(request: ClientRequest, target: AgentConnectOpts): Socket | Promise<Socket> {
    const { host = '', port } = target
    const proxy = proxyFor(host.includes(':') ? `[${host}]` : host, port)
    return proxy ? openTunnel(proxy, request, target, this.#connectMs) : connect(target as ConnectionOptions)
  }
}

async function openTunnel(
  proxy: URL,
  request: ClientRequest,
  target: AgentConnectOpts,
  timeout: number,
): Promise<Socket> {
  // The login is passed as a header, because the library's debug log prints its URL.
  const login = percentDecode(`${proxy.username}:${proxy.password}`)
  const headers = login === ':' ? {} : { 'Proxy-Authorization': `Basic ${Buffer.from(login).toString('base64')}` }
  const failure = (what: string): Error =>
    usageError(`The proxy ${proxy.origin} ${what}. Check HTTPS_PROXY, ALL_PROXY and NO_PROXY.`)

  let status = 0
  request.once('proxyConnect', ({ statusCode }) => {
    status = statusCode
  })
  const socket = await new HttpsProxyAgent(proxy.origin, { headers, timeout, keepAlive: true })
    .connect(request, target)
    .catch(({ code = 'ETIMEDOUT' }: NodeJS.ErrnoException) => {
      const hint = proxy.protocol === 'https:' ? '. If it does not use TLS, begin its URL with http://' : ''
      // With a `code`, the SDK retries a network error.
      throw Object.assign(failure(`cannot be reached (${code})${hint}`), { code })
    })

  // The library would pass the proxy's refusal on as the response of AWS.
  if (status === 407) throw failure('wants another user name or password')
  if (status !== 200) throw failure(`refused ${target.host}:${target.port} with ${status}`)
  return socket.setTimeout(0)
}
