import { sha256 } from '../event/event.ts'
import { type RowImage, textOf } from './read-row.ts'

/**
 * Records where and when the relay sent an event. `to` has one hash per destination. `at` is when the row was marked as
 * relayed, in epoch milliseconds with a precision of one second.
 *
 * `verify` needs this record because routes change. Judged by the current routes, a destination added later would seem
 * to have lost the event, and a real loss at a removed destination would go unnoticed.
 */
export type SentRecord = { readonly at: number; readonly to: readonly string[] }

const HASH_LENGTH = 7

/** How many bytes a row grows when it is marked as relayed, assuming at most three destinations. */
export const MARK_BYTES = 40

/**
 * Encodes the attribute `sent`: the time in epoch seconds (base 36), followed by the destination hashes, separated by
 * spaces.
 */
export function encodeSent({ at, to }: SentRecord): string {
  return [Math.floor(at / 1000).toString(36), ...to].join(' ')
}

/**
 * Parses a row's attribute `sent`. Returns undefined if it is missing, as in some stored rows, or if DynamoDB rejected
 * the attribute.
 */
export function readSent(image: RowImage): SentRecord | undefined {
  const [time = '', ...to] = textOf(image['sent'])?.split(' ') ?? []
  return /^[0-9a-z]{1,8}$/.test(time) ? { at: Number.parseInt(time, 36) * 1000, to } : undefined
}

/**
 * Returns a short hash of a queue's Region, account and name. With a global table, queues in different Regions can
 * share a name, so the Region matters. The hostname is ignored, because one queue can have several, such as a VPC
 * endpoint. `region` is the fallback for a URL without a Region.
 */
export function queueHash(queueUrl: string, region = ''): string {
  const path = new URL(queueUrl).pathname.split('/').filter(Boolean).slice(-2).join('/')
  return sha256(`${regionIn(queueUrl) ?? region} ${path}`).slice(0, HASH_LENGTH)
}

/** Whether two URLs refer to the same queue. A URL whose hostname contains no Region matches any Region. */
export function isSameQueue(one: string, other: string): boolean {
  const region = regionIn(one) ?? regionIn(other)
  return queueHash(one, region) === queueHash(other, region)
}

function regionIn(queueUrl: string): string | undefined {
  return /(?:^|\.)([a-z]{2,4}(?:-[a-z]+)+-\d+)\./.exec(new URL(queueUrl).hostname)?.[1]
}

/**
 * Returns a short hash that identifies a destination: an SQS queue by its URL, and any other destination, such as an
 * event bus, by its name.
 */
export function destinationHash(
  { name, queueUrl }: { readonly name: string; readonly queueUrl?: string },
  region?: string,
): string {
  return queueUrl === undefined ? sha256(name).slice(0, HASH_LENGTH) : queueHash(queueUrl, region)
}
