/**
 * For every AWS client of the command. By default, the SDK waits for an answer without a limit, and a `status` in a
 * script would hang. After three tries, the command says that AWS does not answer.
 */
export const WITH_TIMEOUT = { requestHandler: { requestTimeout: 30_000, throwOnRequestTimeout: true } } as const
