import http from 'node:http'
import https from 'node:https'
import { text } from 'node:stream/consumers'

const PLAIN = { request: http.request, agent: new http.Agent({ keepAlive: true }) }
const SECURE = { request: https.request, agent: new https.Agent({ keepAlive: true }) }

/**
 * Sends one HTTP request, and rejects if there is no response. The test kit avoids `fetch`, because tests often mock
 * it, and it hangs under fake timers.
 */
export async function httpRequest(
  url: string,
  { body, ...options }: Pick<http.RequestOptions, 'method' | 'headers' | 'signal'> & { readonly body?: string },
): Promise<{ readonly ok: boolean; readonly body: string }> {
  const { request, agent } = new URL(url).protocol === 'https:' ? SECURE : PLAIN
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    request(url, { ...options, agent }, resolve)
      .on('error', reject)
      .end(body)
  })
  return { ok: response.statusCode === 200, body: await text(response) }
}
