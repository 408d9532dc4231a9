import { gunzipSync, gzipSync } from 'node:zlib'
import type { SqsAttribute } from '../../message/envelope.ts'

/** A complete SQS message, as the ledger saves it for a dead letter, or for an event that waits behind one. */
export type Letter = {
  readonly body: string
  readonly attributes: Readonly<Record<string, SqsAttribute>>
  readonly groupId: string
  readonly messageId: string
  readonly queueArn: string
  /** When the message was sent to the queue, in epoch milliseconds. */
  readonly sentAt: number
}

/**
 * The maximum size of each part of an SQS message that is saved in the ledger. It leaves room for keys and other
 * attributes within DynamoDB's 400 KB item limit.
 */
const PART_BYTES = 390_000

/** Gzips a message, and splits it into parts that each fit in a DynamoDB item. */
export function packLetter({ body, attributes, groupId, messageId, queueArn, sentAt }: Letter): readonly Uint8Array[] {
  const bytes = gzipSync(JSON.stringify({ body, attributes, groupId, messageId, queueArn, sentAt }))
  const length = Math.ceil(bytes.length / PART_BYTES)
  return Array.from({ length }, (_, n) => bytes.subarray(n * PART_BYTES, (n + 1) * PART_BYTES))
}

/**
 * Reassembles and decompresses an SQS message that is saved in the ledger. Throws if the parts do not belong together,
 * which the gzip checksum reveals.
 */
export function unpackLetter(parts: readonly Uint8Array[]): Letter {
  return JSON.parse(gunzipSync(Buffer.concat(parts)).toString())
}

/** Names the shared body that a handler's stored message stands for, and the number of its parts. */
export type BodyReference = { readonly bodyId: string; readonly parts: number }

/**
 * Packs a reference as the only part of a stored message. A release without shared bodies cannot unpack it, so it leaves
 * the event parked. It would pass a position that has no stored message at all.
 */
export function packReference({ bodyId, parts }: BodyReference): Uint8Array {
  return Buffer.from(`body ${bodyId} ${parts}`)
}

const MAX_REFERENCE_BYTES = 200

/** Returns undefined if `data` is a part of a whole message, or is missing. */
export function parseReference(data: unknown): BodyReference | undefined {
  if (!ArrayBuffer.isView(data) || data.byteLength > MAX_REFERENCE_BYTES) return undefined
  const [, bodyId, parts] = /^body (\S+) (\d+)$/.exec(Buffer.from(data as Uint8Array).toString()) ?? []
  return bodyId === undefined ? undefined : { bodyId, parts: Number(parts) }
}
