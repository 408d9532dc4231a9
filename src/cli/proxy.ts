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

/** It does not repeat the value, which may contain a password. */
const INVALID_URL =
  'is not a valid URL such as http://user:password@proxy:3128. Percent-encode special characters of the user name and password, such as # as %23.'

type Warn = (warning: string) => void

/**
 * Returns the proxy URL for a host, using `HTTPS_PROXY` and `NO_PROXY` as curl and the AWS CLI do. Returns undefined if
 * the connection should be direct. If that is because the URL is invalid, it calls `warn`.
 */
export function proxyFor(host: string, port: number, env: Environment, warn?: Warn): URL | undefined {
  const variable = env['https_proxy'] ? 'https_proxy' : 'HTTPS_PROXY'
  const address = (env[variable] ?? '').trim()
  const exceptions = (env['no_proxy'] || env['NO_PROXY'] || '').toLowerCase().split(/[\s,]+/)
  const isException = (entry: string): boolean => {
    const domain = entry.replace(/^\*?\./, '').replace(/[[\]]/g, '')
    const names = [host, `${host}:${port}`].map((name) => `.${name.toLowerCase()}`)
    return entry === '*' || (domain !== '' && names.some((name) => name.endsWith(`.${domain}`)))
  }
  if (address === '' || exceptions.some(isException)) return undefined

  const url = URL.parse(address.includes('://') ? address : `http://${address}`)
  if (url?.protocol === 'http:' || url?.protocol === 'https:') return url

  // A SOCKS proxy is taken to be meant for other programs.
  if (!url?.protocol.startsWith('socks')) warn?.(`! The proxy is not used, because ${variable} ${INVALID_URL}`)
  return undefined
}

/** Creates an HTTPS agent that tunnels through the proxy with CONNECT. TLS still terminates at the target host. */
export function createProxyAgent(
  options: https.AgentOptions,
  env: Environment,
  connectMs = CONNECT_MS,
  warn?: Warn,
): https.Agent {
  const agent = new https.Agent(options)
  const connect = agent.createConnection.bind(agent)

  agent.createConnection = (target, done) => {
    const host = target.host ?? ''
    const port = Number(target.port)
    const proxy = proxyFor(host, port, env, warn)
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
    const fail = (what: string, code?: string): void => {
      // An unescaped `/`, `?` or `#` ends the host early. The supposed host is then the start of the credentials.
      const text = (proxy.pathname + proxy.search + proxy.hash).includes('@')
        ? `HTTPS_PROXY ${INVALID_URL}`
        : `The proxy ${proxy.host} ${what}. Check HTTPS_PROXY and NO_PROXY.`
      reject(Object.assign(usageError(text), { code }))
    }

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
