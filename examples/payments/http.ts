/** The fields that this app reads from an event of API Gateway's HTTP API. Header names are in lower case. */
export type HttpRequest = { headers: Record<string, string | undefined>; body?: string; isBase64Encoded?: boolean }
export type Reply = { statusCode: number; headers: Record<string, string>; body: string }

export function rawBody({ body = '', isBase64Encoded }: HttpRequest): string {
  return isBase64Encoded ? Buffer.from(body, 'base64').toString() : body
}

/** Returns `undefined` if the body is not JSON. */
export function jsonBody(request: HttpRequest): unknown {
  try {
    return JSON.parse(rawBody(request))
  } catch {
    return undefined
  }
}

export function json(statusCode: number, body: object): Reply {
  return { statusCode, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
}
