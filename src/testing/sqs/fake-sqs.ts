import { SQSClient } from '@aws-sdk/client-sqs'
import type { Clock } from '../../base/clock.ts'
import { checkOptions } from '../../base/options.ts'
import { createManualClock } from '../clocks.ts'
import { clientSettings } from '../fake-client.ts'
import { KIT_DEFAULTS, type LocalQueue } from './local-queue.ts'
import type { SqsFault, WireEntry } from './sqs-rules.ts'
import { createSqsService, type SqsService } from './sqs-server.ts'

export type FakeSqsOptions = {
  /** The clock to use. Default: a clock that never advances. */
  readonly clock?: Clock
  /** The name of the queue. With `.fifo` at the end, it is a FIFO queue. Default: `queue.fifo`. */
  readonly queueName?: string
  /** The attributes of the queue, as in `CreateQueue`. */
  readonly attributes?: Readonly<Record<string, string>>
  /**
   * Called before each request. Return an error to fail the whole request, for example to simulate an outage,
   * throttling or a missing permission.
   */
  readonly failRequest?: (action: string) => SqsFault | undefined
  /** Called for each sent message that passes validation. Return an error to reject only that message. */
  readonly refuseEntry?: (entry: WireEntry) => SqsFault | undefined
}

const OPTIONS = {
  clock: true,
  queueName: true,
  attributes: true,
  failRequest: true,
  refuseEntry: true,
} satisfies Record<keyof FakeSqsOptions, true>

export type FakeSqs = {
  /** A real SDK client whose requests are handled in memory. Retries are disabled. */
  readonly client: SQSClient
  readonly queueUrl: string
  readonly deadLetterUrl: string
  readonly queue: LocalQueue
  readonly deadLetters: LocalQueue
  /** All requests, in order. */
  readonly requests: readonly { readonly action: string; readonly entries: number }[]
}

const ENDPOINT = 'http://sqs.invalid'

/**
 * Creates an in-memory SQS queue and its dead-letter queue, without a server. It validates requests like the SQS server
 * of `startLocalAws`. You can also inject failures with `failRequest` and `refuseEntry`.
 */
export function createFakeSqs(options: FakeSqsOptions = {}): FakeSqs {
  const {
    clock = createManualClock(),
    queueName = 'queue.fifo',
    failRequest,
    refuseEntry,
  } = checkOptions('createFakeSqs', options, OPTIONS)

  const requests: { action: string; entries: number }[] = []
  const { queues, respond } = createSqsService({
    clock,
    endpoint: ENDPOINT,
    refuseRequest: (action, { Entries }) => {
      requests.push({ action, entries: Entries?.length ?? 1 })
      return failRequest?.(action)
    },
    refuseEntry,
  })

  const queue = queues.create(queueName, options.attributes, KIT_DEFAULTS)
  const deadLetters = queues.create(queueName.replace(/(\.fifo)?$/, '-dead$1'), {}, KIT_DEFAULTS)
  return {
    client: clientOf(respond),
    queueUrl: queue.url,
    deadLetterUrl: deadLetters.url,
    queue,
    deadLetters,
    requests,
  }
}

/** Creates a real SDK client for the in-memory SQS, so that the SDK validates and serializes requests as usual. */
function clientOf(respond: SqsService['respond']): SQSClient {
  type Request = { readonly headers: Record<string, string>; readonly body?: unknown }
  const handle = async ({ headers, body }: Request) => {
    const text = typeof body === 'string' ? body : new TextDecoder().decode(body as Uint8Array)
    const { status, headers: answered, body: answer } = await respond({ headers, body: text })
    return { response: { statusCode: status, headers: answered, body: Buffer.from(JSON.stringify(answer)) } }
  }
  return new SQSClient(clientSettings('sqs', handle))
}
