/* The types of `ctx.envelope`, which is set only when a consumer runs the handler. */

type Members = Readonly<Record<string, unknown>>

/**
 * The raw messages that an event arrived in, such as the SQS record and the SNS notification. A property is absent if
 * the event did not pass through that service.
 */
export type Envelope = {
  /** The message from SQS, with its body and attributes. */
  readonly sqs: SqsRecord
  /**
   * The SNS notification. Absent if the subscription uses raw message delivery. The SNS attributes are then in
   * `sqs.messageAttributes`.
   */
  readonly sns?: Members & {
    readonly TopicArn: string
    readonly Subject?: string | null
    readonly MessageAttributes?: Readonly<Record<string, { readonly Type: string; readonly Value: string }>>
  }
  /** The EventBridge event. */
  readonly eventBridge?: Members & {
    readonly account?: string
    readonly region?: string
    readonly resources?: readonly string[]
  }
  /** The metadata from an EventBridge V2 bus. Present if the bus's subscriber uses the `WITH_METADATA` transformer. */
  readonly subscriber?: Members & {
    readonly Metadata?: Readonly<Record<string, string>>
    readonly SystemMetadata: Readonly<Record<string, string>>
  }
  /** The CloudEvent, with attributes such as `datacontenttype` and `dataschema`. */
  readonly cloudEvent?: Members
}

/** One SQS message, as it appears in `Records` of a Lambda event. */
export type SqsRecord = {
  readonly messageId: string
  readonly receiptHandle: string
  readonly body: string
  readonly attributes: {
    readonly ApproximateReceiveCount: string
    /** When the message was sent, in epoch milliseconds. */
    readonly SentTimestamp?: string | undefined
    readonly MessageGroupId?: string | undefined
    readonly SequenceNumber?: string | undefined
  }
  readonly messageAttributes: Readonly<Record<string, SqsAttribute>>
  readonly eventSourceARN: string
}

export type SqsAttribute = {
  readonly dataType: string
  readonly stringValue?: string | undefined
  /** The value of a binary attribute, Base64-encoded. */
  readonly binaryValue?: string | undefined
}
