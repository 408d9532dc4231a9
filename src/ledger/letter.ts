import { gunzipSync, gzipSync } from 'node:zlib'

/** A whole message, as the ledger table stores it for a dead or parked event. */
export type Letter = {
  readonly body: string
  readonly attributes: Readonly<Record<string, SqsAttribute>>
  readonly groupId: string
  readonly messageId: string
  readonly queueArn: string
  /** In ms since 1970. */
  readonly sentAt: number
}

export type SqsAttribute = {
  readonly dataType: string
  readonly stringValue?: string | undefined
  /** Base64. */
  readonly binaryValue?: string | undefined
}

/** An item takes 400 KB. The rest is for keys and names. */
const PART_BYTES = 390_000

/** Compresses a letter, and cuts it into parts that each fit into an item. */
export function packLetter({ body, attributes, groupId, messageId, queueArn, sentAt }: Letter): readonly Uint8Array[] {
  const bytes = gzipSync(JSON.stringify({ body, attributes, groupId, messageId, queueArn, sentAt }))
  const length = Math.ceil(bytes.length / PART_BYTES)
  return Array.from({ length }, (_, n) => bytes.subarray(n * PART_BYTES, (n + 1) * PART_BYTES))
}

/** Throws if the parts do not belong together: gzip has a checksum. */
export function unpackLetter(parts: readonly Uint8Array[]): Letter {
  return JSON.parse(gunzipSync(Buffer.concat(parts)).toString())
}
