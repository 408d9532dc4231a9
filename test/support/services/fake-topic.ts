import type { PublishBatchCommandInput, PublishBatchRequestEntry, SNSClient } from '@aws-sdk/client-sns'
import { expect } from 'vitest'

type Entry = Omit<PublishBatchRequestEntry, 'Id'>

export type FakeTopic = {
  readonly topicArn: string
  readonly client: SNSClient
  /** The number of entries in each request. */
  readonly requests: number[]
  readonly published: Entry[]
  /** The published messages that no subscription with a filter on attributes gets, although SNS reported a success. */
  readonly hidden: Entry[]
  /** Returns an error for the whole request that has this entry. */
  rejects: (entry: Entry) => Error | undefined
  /** Set this if the test breaks a rule of SNS on purpose. The topic then responds with the error of SNS. */
  mayRefuse: boolean
}

export const snsError = (code: string, message = ''): Error =>
  Object.assign(new Error(message), { name: `${code}Exception` })

const invalid = (what: string): Error => snsError('InvalidParameter', `Invalid parameter: ${what}`)

/**
 * A topic that answers `PublishBatch`. It checks and hides messages as SNS does, which emulators do not. A request that
 * SNS would refuse fails the test, unless `mayRefuse` is set.
 */
export function createFakeTopic(name: string, maximumMessageSize = 262_144): FakeTopic {
  const isFifo = name.endsWith('.fifo')
  const refusal = (error: Error): Error =>
    topic.mayRefuse ? error : expect.fail(`SNS would refuse this request to ${name}. ${error}`)
  const send = async ({ input }: { readonly input: PublishBatchCommandInput }) => {
    const { TopicArn, PublishBatchRequestEntries: entries = [] } = input
    topic.requests.push(entries.length)
    if (TopicArn?.split(':')[3] !== 'eu-west-1') throw refusal(invalid('TopicArn'))
    if (TopicArn !== topic.topicArn) throw refusal(snsError('NotFound', 'Topic does not exist'))
    if (entries.length > 10) throw refusal(snsError('TooManyEntriesInBatchRequest'))
    if (Buffer.byteLength(entries.map(countedText).join('')) > maximumMessageSize)
      throw refusal(snsError('BatchRequestTooLong'))
    const broken = entries.map((entry) => errorOf(entry, isFifo)).find(Boolean)
    if (broken !== undefined) throw refusal(broken)
    const rejection = entries.map((entry) => topic.rejects(entry)).find(Boolean)
    if (rejection !== undefined) throw rejection

    const accepted = entries.filter(({ Message }) => Message)
    for (const { Id: _, ...entry } of accepted) {
      if (isFifo && topic.published.some((one) => one.MessageDeduplicationId === entry.MessageDeduplicationId)) continue
      topic.published.push(entry)
      if (isMalformed(entry)) topic.hidden.push(entry)
    }
    return {
      Successful: accepted.map(({ Id }) => ({ Id })),
      Failed: entries
        .filter(({ Message }) => !Message)
        .map(({ Id }) => ({ Id, Code: 'InvalidParameter', Message: refusal(invalid('Empty message')).message })),
    }
  }
  const topic: FakeTopic = {
    topicArn: `arn:aws:sns:eu-west-1:111111111111:${name}`,
    client: { send } as unknown as SNSClient,
    requests: [],
    published: [],
    hidden: [],
    rejects: () => undefined,
    mayRefuse: false,
  }
  return topic
}

function countedText({ Message, MessageAttributes = {} }: Entry): string {
  const attributes = Object.entries(MessageAttributes).map(([name, one]) => name + one.DataType + one.StringValue)
  return Message + attributes.join('')
}

function errorOf(entry: Entry, isFifo: boolean): Error | undefined {
  const { Message, Subject, MessageAttributes = {}, MessageGroupId, MessageDeduplicationId } = entry
  if (isFifo !== (MessageDeduplicationId !== undefined)) return invalid('MessageDeduplicationId')
  if (isFifo && !/^[!-~]{1,128}$/.test(MessageGroupId ?? '')) return invalid('MessageGroupId')
  if (isFifo && !Message) return invalid('Empty message')
  if (Subject !== undefined && (Subject.length > 100 || !/^\P{Cc}+$/u.test(Subject))) return invalid('Subject')
  for (const [name, { DataType, StringValue = '' }] of Object.entries(MessageAttributes)) {
    if (/[\uD800-\uDFFF]/.test(StringValue))
      return invalid(`Invalid attribute value was passed in for message attribute ${name}`)
    if (StringValue === '' || (DataType === 'Number' && !(Math.abs(Number(StringValue)) <= 1e126)))
      return snsError('InvalidParameterValue', `The value ${StringValue} is invalid`)
  }
  return undefined
}

/** Filters read each attribute as JSON, and a String as if it stood between quotes. */
function isMalformed({ MessageAttributes = {} }: Entry): boolean {
  try {
    for (const { DataType, StringValue = '' } of Object.values(MessageAttributes))
      JSON.parse(DataType === 'String' ? `"${StringValue}"` : StringValue)
    return false
  } catch {
    return true
  }
}
