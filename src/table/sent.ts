import { sha256 } from '../event/event.ts'
import { type RowImage, textOf } from './read-row.ts'

/**
 * Where the relay has sent a row, and when it marked it (ms, in whole seconds). `to` has a hash for each destination.
 * Today's routes cannot tell that: a wider route would look like a loss, and a narrower one would hide one.
 */
export type Sent = { readonly at: number; readonly to: readonly string[] }

const HASH_LENGTH = 7

/** By how many bytes the mark makes a row larger, if it has up to three destinations. */
export const MARK_BYTES = 40

/** The attribute `sent`: seconds since 1970 in base 36, and the hashes. */
export function encodeSent({ at, to }: Sent): string {
  return [Math.floor(at / 1000).toString(36), ...to].join(' ')
}

/** Undefined if an older relay has marked the row, or DynamoDB has refused the attribute. */
export function readSent(image: RowImage): Sent | undefined {
  const [time = '', ...to] = textOf(image['sent'])?.split(' ') ?? []
  return /^[0-9a-z]{1,8}$/.test(time) ? { at: Number.parseInt(time, 36) * 1000, to } : undefined
}

/**
 * Identifies a queue by Region, account and name, because fixed names repeat in the Regions of a global table. One
 * queue can have several hosts, such as a VPC endpoint. If the host names no Region, `region` counts: that of the row.
 */
export function queueHash(queueUrl: string, region = ''): string {
  const path = new URL(queueUrl).pathname.split('/').filter(Boolean).slice(-2).join('/')
  return sha256(`${regionIn(queueUrl) ?? region} ${path}`).slice(0, HASH_LENGTH)
}

/** Whether two URLs name one queue. A host without a Region fits any. */
export function isSameQueue(one: string, other: string): boolean {
  const region = regionIn(one) ?? regionIn(other)
  return queueHash(one, region) === queueHash(other, region)
}

function regionIn(queueUrl: string): string | undefined {
  return /(?:^|\.)([a-z]{2,4}(?:-[a-z]+)+-\d+)\./.exec(new URL(queueUrl).hostname)?.[1]
}

/** Any other destination, such as an event bus, has only its name. */
export function destinationHash(
  { name, queueUrl }: { readonly name: string; readonly queueUrl?: string },
  region?: string,
): string {
  return queueUrl === undefined ? sha256(name).slice(0, HASH_LENGTH) : queueHash(queueUrl, region)
}
