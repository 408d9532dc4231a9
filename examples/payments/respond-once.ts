import { hash, randomUUID } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { createOutbox, isOutboxError } from 'dynamodb-outbox'
import { json, type Reply } from './http.ts'
import { read } from './tables.ts'

const KEEP_SECONDS = 7 * 86_400
const outbox = createOutbox()

/** `key` is the header `Idempotency-Key`. `request` lists the operation and all its arguments. */
type Call = { userId: string; key: string | undefined; request: unknown[] }
export type Decision = Parameters<typeof outbox.transact>[0] & { reply: Reply }

/**
 * Commits the reply of `decide` together with its writes and events, and returns the same reply to each retry.
 *
 * `decide` runs again after a failed condition, so it must only read. A refusal is stored too, so throw for a temporary
 * failure. The stored reply does the job of an event's `key`, so `decide` need not set one.
 */
export async function respondOnce({ userId, key, request }: Call, decide: () => Promise<Decision>): Promise<Reply> {
  if (!key || key.length > 255) return json(400, { error: 'Send an Idempotency-Key of 1 to 255 characters' })
  const TableName = process.env.REPLIES_TABLE
  const id = JSON.stringify([userId, key])
  const digest = hash('sha256', JSON.stringify(request))
  let cause: unknown = 'The key of an event is already used'
  for (let tries = 1; tries <= 10; tries++) {
    const first = await read<{ digest: string; reply: Reply }>(TableName, { id })
    if (first?.digest === digest) return first.reply
    if (first) return json(422, { error: 'This Idempotency-Key belongs to another request' })

    const { reply, writes = [], events = [], ...rest } = await decide()
    // In a handler, `transact` needs a key. It can be random here, because the condition below stops a repeat.
    const keyed = events.map((event) => ({ ...event, key: event.key ?? randomUUID() }))
    const Item = { id, digest, reply, ttl: Math.floor(Date.now() / 1000) + KEEP_SECONDS }
    const Put = { TableName, Item, ConditionExpression: 'attribute_not_exists(id)' }
    try {
      const { duplicate } = await outbox.transact({ ...rest, writes: [...writes, { Put }], events: keyed })
      if (!duplicate) return reply
    } catch (error) {
      if (!isOutboxError(error, 'CONDITION_FAILED') && !isOutboxError(error, 'EVENT_CONFLICT')) throw error
      cause = error
    }
    await setTimeout(Math.random() * 100 * tries) // another writer was faster
  }
  throw new Error('The items are busy, or `decide` does not check a condition of its writes', { cause })
}
