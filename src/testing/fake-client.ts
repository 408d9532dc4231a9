import { LOCAL_REGION } from './lambda-events.ts'

/** An error that an AWS service returns. `code` is its name. `status` is the HTTP status, 400 by default. */
export type ServiceFault = { readonly code: string; readonly message?: string; readonly status?: number }

type Request = { readonly headers: Readonly<Record<string, string>>; readonly body?: unknown }
/** The type is explicit, because an inferred `Buffer` needs a newer TypeScript than some users have. */
type Response = {
  readonly response: {
    readonly statusCode: number
    readonly headers: Record<string, string>
    readonly body: Uint8Array
  }
}

/**
 * The settings of a real client whose requests are answered in memory. So the SDK validates and serializes them as
 * usual. An answer with a `code` becomes an error. The client does not retry.
 */
export function inMemory(service: string, answer: (action: string, input: object) => Promise<ServiceFault | object>) {
  const handle = async (
    { headers, body }: Request,
    options?: { readonly abortSignal?: AbortSignal },
  ): Promise<Response> => {
    const text = typeof body === 'string' ? body : new TextDecoder().decode(body as Uint8Array)
    const action = headers['x-amz-target']?.split('.')[1] ?? ''
    const answered = await abortable(() => answer(action, JSON.parse(text, toBytes) as object), options)
    const { code, status = 400, ...members } = { code: undefined, ...answered } as Partial<ServiceFault>
    const json = JSON.stringify(code === undefined ? members : { __type: code, ...members }, fromBytes)
    const contentType = headers['content-type'] ?? 'application/x-amz-json-1.0'
    const statusCode = code === undefined ? 200 : status
    return { response: { statusCode, headers: { 'content-type': contentType }, body: Buffer.from(json) } }
  }
  return clientSettings(service, handle)
}

/** The settings of a client. `handle` answers its requests. */
export function clientSettings<Handle>(service: string, handle: Handle) {
  return {
    endpoint: `http://${service}.invalid`,
    region: LOCAL_REGION,
    credentials: { accessKeyId: 'fake', secretAccessKey: 'fake' },
    signer: { sign: async <Signed>(request: Signed): Promise<Signed> => request },
    maxAttempts: 1,
    // Without these, the SDK looks for them in files before its first request. A test's clock runs on meanwhile.
    retryMode: 'standard',
    accountIdEndpointMode: 'disabled' as const,
    authSchemePreference: [],
    useDualstackEndpoint: false,
    useFipsEndpoint: false,
    disableClockSkewCorrection: true,
    userAgentAppId: '',
    requestHandler: {
      metadata: { handlerProtocol: 'http/1.1' },
      destroy: () => {},
      updateHttpClientConfig: () => {},
      httpHandlerConfigs: () => ({}),
      handle,
    },
  }
}

/** The protocol writes bytes as Base64. */
function toBytes(name: string, value: unknown): unknown {
  return name === 'B' && typeof value === 'string' ? Buffer.from(value, 'base64') : value
}

function fromBytes(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  const bytes = this[name]
  return bytes instanceof Uint8Array ? Buffer.from(bytes).toString('base64') : value
}

/** Rejects when the signal aborts, like a call of the SDK. The request may still be executed. */
export function abortable<Answer>(
  send: () => Promise<Answer>,
  { abortSignal: signal }: { readonly abortSignal?: AbortSignal } = {},
): Promise<Answer> {
  if (signal === undefined) return send()
  if (signal.aborted) return Promise.reject(aborted())
  return new Promise((resolve, reject) => {
    signal.addEventListener('abort', () => reject(aborted()), { once: true })
    send().then(resolve, reject)
  })
}

function aborted(): Error {
  return Object.assign(new Error('Request aborted'), { name: 'AbortError' })
}
