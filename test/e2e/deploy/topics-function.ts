import { createConsumer, on } from '../../../src/consumer/index.ts'

const note = on('step.taken', 'note', async ({ group, data }, ctx) => {
  const Update = {
    TableName: process.env['TABLE'],
    Key: { id: group },
    UpdateExpression: 'SET steps = list_append(if_not_exists(steps, :none), :step)',
    ExpressionAttributeValues: { ':none': [], ':step': [data] },
  }
  await ctx.commit([{ Update }])
})
export const handler = createConsumer({ name: 'notes', handlers: [note] })
