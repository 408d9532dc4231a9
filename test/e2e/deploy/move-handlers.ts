import { on, permanentError } from '../../../src/consumer/index.ts'

/** The step of the group `held` that `mail` refuses until it is redriven. */
const REFUSED = 2

/** Appends each step to a list for its handler and group, which shows a loss, a duplicate and a wrong order. */
const listing = (name: string) =>
  on(
    'step.taken',
    name,
    async ({ group, data }, ctx) => {
      if (name === 'mail' && group === 'held' && data === REFUSED && !ctx.redriven) throw permanentError('refused')
      const Update = {
        TableName: process.env['TABLE'],
        Key: { id: `${name} ${group}` },
        UpdateExpression: 'SET steps = list_append(if_not_exists(steps, :none), :step)',
        ExpressionAttributeValues: { ':none': [], ':step': [data] },
      }
      await ctx.commit([{ Update }])
    },
    { onDeadLetter: 'hold' },
  )

/** `names` is a list such as `note,mail`. */
export const consumerWith = (names: string) => ({ name: 'shop', handlers: names.split(',').map(listing) })
