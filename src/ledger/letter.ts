import { gunzipSync, gzipSync } from 'node:zlib'

/** A whole message, as the ledger table stores it for a dead or parked event. */
export type Letter = {
  readonly body: string
  readonly attributes: Readonly<Record<string, SqsAttribute>>
  readonly groupId: string
  readonly messageId: string
  readonly queueArn: string
  /** When the message was sent to the queue, in epoch milliseconds. */
  readonly sentAt: number
}

export type SqsAttribute = {
  readonly dataType: string
  readonly stringValue?: string | undefined
  /** Base64. */
  readonly binaryValue?: string | undefined
}

/**
 * The size of each part of a stored message. It leaves room for keys and other attributes within DynamoDB's 400 KB item
 * limit.
 */
const PART_BYTES = 390_000

/** Gzips a message, and splits it into parts that each fit in a DynamoDB item. */
export function packLetter({ body, attributes, groupId, messageId, queueArn, sentAt }: Letter): readonly Uint8Array[] {
  const bytes = gzipSync(JSON.stringify({ body, attributes, groupId, messageId, queueArn, sentAt }))
  const length = Math.ceil(bytes.length / PART_BYTES)
  return Array.from({ length }, (_, n) => bytes.subarray(n * PART_BYTES, (n + 1) * PART_BYTES))
}

/**
 * Reassembles and decompresses a stored message. The gzip checksum makes it throw if the parts do not belong together.
 */
export function unpackLetter(parts: readonly Uint8Array[]): Letter {
  return JSON.parse(gunzipSync(Buffer.concat(parts)).toString())
}
