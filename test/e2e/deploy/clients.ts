const ANSWER_MS = 180_000

/** The settings of each SDK client in this test. Without them, a client waits for an answer without a limit. */
export const TIME_LIMITS = {
  requestHandler: {
    connectionTimeout: 30_000,
    requestTimeout: ANSWER_MS,
    socketTimeout: ANSWER_MS,
    throwOnRequestTimeout: true,
  },
} as const
