import { clientSettings } from '../aws/client-settings.ts'

const REQUEST_MS = 30_000

/**
 * For every AWS client of the command. By default, the SDK waits for an answer without a limit, and a `status` in a
 * script would hang. After three tries, the command says that AWS does not answer. The SDK's own `requestTimeout`
 * ends with the headers, so it misses an answer that stops in the middle.
 */
export function withTimeout(): Pick<ReturnType<typeof clientSettings>, 'requestHandler'> {
  return { requestHandler: clientSettings(REQUEST_MS).requestHandler }
}
