import {
  EventBridgeV2Client,
  PutRawEventsCommand,
  type PutRawEventsRequestEntry,
  type PutRawEventsResultEntry,
} from '@aws-sdk/client-eventbridgev2'
import { readBusArn } from '../../aws/bus-arn.ts'
import { clientSettings } from '../../aws/client-settings.ts'
import { errorName } from '../../base/errors.ts'
import { checkClient, checkOptions } from '../../base/options.ts'
import { readJson, withoutByteOrderMark } from '../../event/read-json.ts'
import {
  checkDestinationName,
  FIFO_RESOURCE,
  type FifoPublisher,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  sendTogether,
} from '../destinations.ts'
import { isRequestTooLarge, TOO_LARGE } from './too-large.ts'

export type { OutgoingMessage, Publisher, PublishOutcome }

const MAX_REQUEST_BYTES = 1_048_576
const MAX_REQUEST_ENTRIES = 100
const CONTENT_TYPE = 'application/json'

export type EventBridgeV2PublisherOptions = {
  /** The ARN of the bus, with `event-busv2/` in it. The function needs `events:PutRawEvents` on it. */
  readonly busArn: string
  /** A client of `@aws-sdk/client-eventbridgev2`. Default: a new one for the Region of the bus. */
  readonly client?: EventBridgeV2Client
  /**
   * The name of this destination, 1–64 characters. Never change it: it is stored with events. Default: the name of
   * the bus.
   */
  readonly name?: string
}

const OPTIONS = { busArn: true, client: true, name: true } satisfies Record<keyof EventBridgeV2PublisherOptions, true>

/**
 * Sends events as CloudEvents JSON to an EventBridge V2 custom event bus. The bus deduplicates events for 5 minutes,
 * and its FIFO subscribers receive each group in order.
 *
 * @example
 * import { createEventBridgeV2Publisher } from 'dynamodb-outbox/event-bridge-v2'
 *
 * declare const busArn: string
 * export const route = { source: 'shop', to: createEventBridgeV2Publisher({ busArn }) }
 */
export function createEventBridgeV2Publisher(options: EventBridgeV2PublisherOptions): Publisher {
  checkOptions('createEventBridgeV2Publisher', options, OPTIONS)
  const { region, busName } = readBusArn('busArn', options.busArn)
  const { busArn, name = busName, client = new EventBridgeV2Client({ ...clientSettings(), region }) } = options
  checkClient('client', client, 'EventBridgeV2')
  checkDestinationName('name', name)

  const put = async (
    messages: readonly OutgoingMessage[],
    signal?: AbortSignal,
  ): Promise<readonly PublishOutcome[]> => {
    if (messages.length === 0) return []
    return sendTogether(messages.map(createEntry), {
      send: async (entries) => {
        const command = new PutRawEventsCommand({ EventBusArn: busArn, Entries: [...entries] })
        const { Entries: results } = await client.send(command, signal && { abortSignal: signal })
        return entries.map((_, index) => outcomeOf(results?.[index]))
      },
      isAboutOneEntry: (error) => isRequestTooLarge(error) || errorName(error) === 'InvalidInputException',
      // AWS does not document which errors are caused by an event's content. So every error but HTTP 413 is treated
      // as retryable.
      judge: (error) => (isRequestTooLarge(error) ? TOO_LARGE : { status: 'failed', reason: errorName(error) }),
    })
  }

  const publisher: FifoPublisher = {
    name,
    [FIFO_RESOURCE]: busArn,
    maxEntries: MAX_REQUEST_ENTRIES,
    maxBytes: MAX_REQUEST_BYTES,
    sizeOf,
    publish: async (messages, signal) => {
      const refusals = messages.map(refusalOf)
      const sendable = messages.filter((_, index) => refusals[index] === undefined)
      const outcomes = [...(await put(sendable, signal))]
      return refusals.map((refusal) => refusal ?? outcomes.shift() ?? outcomeOf(undefined))
    },
  }
  return publisher
}

function createEntry({ body, groupId, deduplicationId }: OutgoingMessage): PutRawEventsRequestEntry {
  return {
    Data: Buffer.from(withoutByteOrderMark(body)),
    SystemMetadata: { ContentType: CONTENT_TYPE, EventGroupId: groupId, DeduplicationId: deduplicationId },
  }
}

/**
 * Returns a message's size in bytes. AWS does not document whether system metadata counts towards the limit, so it is
 * included to be safe.
 */
function sizeOf({ body, groupId, deduplicationId }: OutgoingMessage): number {
  return Buffer.byteLength(body) + Buffer.byteLength(CONTENT_TYPE + groupId + deduplicationId)
}

function refusalOf(message: OutgoingMessage): PublishOutcome | undefined {
  if (sizeOf(message) > MAX_REQUEST_BYTES)
    return { status: 'refused', reason: `the event is larger than the ${MAX_REQUEST_BYTES} bytes that the bus accepts` }
  const json = readJson(message.body, 'round')
  return json.ok ? undefined : { status: 'refused', reason: json.reason }
}

/**
 * Returns one entry's outcome. A deduplicated entry also has a `SuccessCode`, and counts as accepted because the bus
 * already has the event.
 */
function outcomeOf(result: PutRawEventsResultEntry | undefined): PublishOutcome {
  if (result?.ErrorCode) return { status: 'failed', reason: result.ErrorCode }
  if (result?.SuccessCode || result?.EventId) return { status: 'accepted' }
  return { status: 'failed', reason: 'the entry is missing in the answer' }
}
