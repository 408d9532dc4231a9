import { gunzipSync } from 'node:zlib'
import type { StandardSchema } from '../../../src/event/define-event.ts'
import { createOutbox, defineEvent } from '../../../src/index.ts'

const outbox = createOutbox({ tableName: 'outbox', region: 'eu-west-1' })

/** Writes a keyed event, and returns its row's hash and data, as a reader without the schema sees them. */
export async function storedEvent(schema: StandardSchema, data: unknown): Promise<{ data: unknown; hash: string }> {
  let row = { body: '' as string | Uint8Array, hash: '' }
  await outbox.transact({
    events: [defineEvent({ type: 't', schema }).create({ source: 'shop', key: 'k', data })],
    send: async ({ TransactItems }) => {
      row = Object(TransactItems[0]).Put.Item
    },
  })
  const body = typeof row.body === 'string' ? row.body : gunzipSync(row.body).toString()
  return { data: JSON.parse(body).data, hash: row.hash }
}

/** Returns the stored data, or the message of the refusal. */
export function storedOrRefused(schema: StandardSchema, data: unknown): Promise<unknown> {
  return storedEvent(schema, data).then(
    (stored) => stored.data,
    (error) =>
      error.code === 'INVALID_EVENT' && error.message.includes('cannot be stored')
        ? error.message
        : Promise.reject(error),
  )
}
