import { yieldSeconds } from '../base/backoff.ts'
import { isOnLambda } from '../base/lambda-context.ts'
import type { Logger } from '../base/telemetry.ts'
import type { Reporter } from '../handler/task/local-report.ts'
import type { Message } from './message.ts'
import type { BatchResponse, ConsumerQueue, LambdaContext } from './queue.ts'
import { mustStayError } from './untrusted-mapping.ts'
import { setVisibility } from './visibility.ts'

const MISTAKE =
  "the consumer's response did not reach Lambda: your function does not return it, or it threw or timed out after the consumer had finished. Until a response is returned, each retry and wait fails this function, so that Lambda keeps the message. Write `return await consumer(event, context)`, and find lost events with `dynamodb-outbox verify`"

/** When SQS redelivers a finished message. Left alone, it would block its group for the function's whole timeout. */
const comeBackMs = ({ receiveCount }: Message): number => Math.max(1, yieldSeconds(receiveCount)) * 1000

type Call = {
  readonly queue: ConsumerQueue
  readonly logger: Logger
  readonly report: Reporter | undefined
  readonly isMapped: boolean
  readonly lambdaContext: LambdaContext
}

/** Call it when a batch starts. The returned function builds the response, given the messages that must stay. */
type Responder = (call: Call, messages: readonly Message[]) => (kept: readonly Message[]) => Promise<BatchResponse>

/**
 * Builds a consumer's responses, and notices if the user's wrapper drops them. Lambda would then delete whole batches.
 *
 * The runtime reads `batchItemFailures` when it serializes a response. If an earlier invocation has returned a response
 * and none was ever read, a batch with unfinished messages fails the invocation instead. `dev` and the test kit see the
 * function's result, so they only get reports.
 */
export function createResponder(consumer: string): Responder {
  let wasRead = false
  let firstRequestId: unknown
  let hasLogged = false

  return ({ queue, logger, report, isMapped, lambdaContext }, messages) => {
    report?.({ consumer, received: idsOf(messages) })
    const requestId: unknown = Object(lambdaContext).awsRequestId
    // Decided now, because a concurrent invocation that ends just before this one has had no time to read its response.
    const followsResponse = firstRequestId !== undefined && firstRequestId !== requestId

    return async (kept) => {
      const response = { batchItemFailures: idsOf(kept).map((itemIdentifier) => ({ itemIdentifier })) }
      if (report !== undefined) {
        const deletable = idsOf(messages.filter((message) => !kept.includes(message)))
        return watchReads(response, () => report({ consumer, deletable }))
      }

      if (wasRead || !isMapped || !isOnLambda()) return response
      if (followsResponse) {
        if (!hasLogged) logger.error(MISTAKE, {})
        hasLogged = true
        if (kept.length > 0) await failBatch(queue, messages, kept)
      }

      firstRequestId ??= requestId
      return watchReads(response, () => {
        wasRead = true
      })
    }
  }
}

/** Deletes no finished message, because the error bypasses the wrapper's later steps, which may need that message. */
async function failBatch(queue: ConsumerQueue, all: readonly Message[], kept: readonly Message[]): Promise<never> {
  const finished = all
    .filter((message) => !kept.includes(message))
    .map((message) => ({ message, due: comeBackMs(message) }))
  await setVisibility(queue, finished, 0)
  throw mustStayError(all, kept, MISTAKE)
}

const idsOf = (messages: readonly Message[]): string[] => messages.map(({ messageId }) => messageId)

/** Returns a response that calls `onRead` at the first read of its list. `console.log` does not count as a read. */
function watchReads(response: BatchResponse, onRead: () => void): BatchResponse {
  let { batchItemFailures } = response
  let wasRead = false
  const watched = {
    get batchItemFailures() {
      if (!wasRead) onRead()
      wasRead = true
      return batchItemFailures
    },
    set batchItemFailures(list) {
      batchItemFailures = list
    },
  }

  return Object.defineProperty(watched, Symbol.for('nodejs.util.inspect.custom'), {
    value: () => ({ batchItemFailures }),
  })
}
