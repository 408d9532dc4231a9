import type { Message } from '@aws-sdk/client-sqs'
import { groupOf } from './read-copy.ts'

/**
 * The maximum size of one batch request. SQS allows 1,048,576 bytes, and the margin covers overhead that `sizeOf`
 * ignores.
 */
const MAX_BYTES = 1_000_000

/**
 * Splits at most 10 messages into requests. Each request has at most one message of a group, the earliest first, so SQS
 * cannot accept a later message before an earlier one. A single message always fits, because it was in a queue before.
 */
export function planRedrive(messages: readonly Message[]): Message[][] {
  return inRounds(messages).flatMap(packed)
}

function inRounds(messages: readonly Message[]): Message[][] {
  const rounds: Message[][] = []
  const next = new Map<string, number>()
  for (const message of messages) {
    const group = groupOf(message)
    const round = group === undefined ? 0 : (next.get(group) ?? 0)
    if (group !== undefined) next.set(group, round + 1)

    const entries = rounds[round]
    if (entries === undefined) rounds.push([message])
    else entries.push(message)
  }
  return rounds
}

function packed(messages: readonly Message[]): Message[][] {
  const parts: Message[][] = []
  let bytes = MAX_BYTES
  for (const message of messages) {
    bytes += sizeOf(message)
    if (bytes > MAX_BYTES) {
      parts.push([])
      bytes = sizeOf(message)
    }
    parts.at(-1)?.push(message)
  }
  return parts
}

function sizeOf({ Body = '', MessageAttributes = {} }: Message): number {
  return Buffer.byteLength(Body) + Buffer.byteLength(JSON.stringify(MessageAttributes))
}
