import { createConsumer, on, permanentError } from 'dynamodb-outbox/consumer'

/** Each handler counts how often it has finished an event. `mail` gives up one event until it is redriven. */
const handlers = ['ship', 'mail'].map((name) =>
  on('order.placed', name, async ({ key }, { redriven, commit }) => {
    if (name === 'mail' && key === 'dead-1' && !redriven) throw permanentError('no such address')
    const count = { UpdateExpression: `ADD ${name} :one`, ExpressionAttributeValues: { ':one': 1 } }
    await commit([{ Update: { TableName: process.env['EFFECTS_TABLE'] ?? '', Key: { pk: key }, ...count } }])
  }),
)
export const handler = createConsumer({ name: 'shop', handlers })
