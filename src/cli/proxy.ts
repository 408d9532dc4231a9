import http from 'node:http'
import https from 'node:https'
import { isIP } from 'node:net'
import { unescape as percentDecode } from 'node:querystring'
import type { Duplex } from 'node:stream'
import type { Environment } from '../deployment/settings.ts'
import { usageError } from './io.ts'

/**
 * The timeout for connecting to the proxy. The general request timeout cannot abort a request that has no socket yet,
 * so this shorter one has to fire first.
 */
const CONNECT_MS = 10_000

/**
 * Returns the proxy URL for a host, using `HTTPS_PROXY` and `NO_PROXY` as curl and the AWS CLI do. Returns undefined if
 * the connection should be direct.
 */
export function proxyFor(host: string, port: number, env: Environment): URL | undefined {
  const address = (env['https_proxy'] || env['HTTPS_PROXY'] || '').trim()
  const exceptions = (env['no_proxy'] || env['NO_PROXY'] || '').toLowerCase().split(/[\s,]+/)
  const isException = (entry: string): boolean => {
    const domain = entry.replace(/^\*?\./, '').replace(/[[\]]/g, '')
    const names = [host, `${host}:${port}`].map((name) => `.${name.toLowerCase()}`)
    return entry === '*' || (domain !== '' && names.some((name) => name.endsWith(`.${domain}`)))
  }
  if (address === '' || exceptions.some(isException)) return undefined

  const url = URL.parse(address.includes('://') ? address : `http://${address}`)
  // If `HTTPS_PROXY` has an unsupported protocol such as SOCKS, assume that it is meant for other programs, and connect
  // directly.
  return url?.protocol === 'http:' || url?.protocol === 'https:' ? url : undefined
}

/** Creates an HTTPS agent that tunnels through the proxy with CONNECT. TLS still terminates at the target host. */
export function createProxyAgent(options: https.AgentOptions, env: Environment, connectMs = CONNECT_MS): https.Agent {
  const agent = new https.Agent(options)
  const connect = agent.createConnection.bind(agent)

  agent.createConnection = (target, done) => {
    const host = target.host ?? ''
    const port = Number(target.port)
    const proxy = proxyFor(host, port, env)
    if (proxy === undefined) return connect(target, done)

    openTunnel(proxy, `${host.includes(':') ? `[${host}]` : host}:${port}`, connectMs)
      .then((socket) => connect({ ...target, socket } as typeof target) as Duplex)
      .then(
        (secure) => done?.(null, secure),
        (error) => done?.(error, undefined as never),
      )
    return undefined
  }

  return agent
}

function openTunnel(proxy: URL, authority: string, timeout: number): Promise<Duplex> {
  const login = percentDecode(`${proxy.username}:${proxy.password}`)
  const headers = {
    host: authority,
    ...(login !== ':' && { 'proxy-authorization': `Basic ${Buffer.from(login).toString('base64')}` }),
  }

  return new Promise((resolve, reject) => {
    // Print only the proxy's host, because its URL may contain a password. Setting `code` lets the SDK retry network
    // errors.
    const fail = (what: string, code?: string): void =>
      reject(Object.assign(usageError(`The proxy ${proxy.host} ${what}. Check HTTPS_PROXY and NO_PROXY.`), { code }))

    const request = (proxy.protocol === 'https:' ? https : http)
      .request(proxy.origin, {
        method: 'CONNECT',
        path: authority,
        headers,
        agent: false,
        timeout,
        servername: isIP(proxy.hostname) ? '' : proxy.hostname,
      })
      .on('connect', ({ statusCode = 0 }, socket) => {
        if (statusCode >= 200 && statusCode < 300) return resolve(socket.setTimeout(0))
        socket.destroy()
        fail(statusCode === 407 ? 'wants another user name or password' : `refused ${authority} with ${statusCode}`)
      })
      .on('timeout', () => request.destroy(Object.assign(new Error(), { code: 'ETIMEDOUT' })))
      .on('error', ({ code }: NodeJS.ErrnoException) => fail(`cannot be reached (${code})`, code))
    request.end()
  })
}
