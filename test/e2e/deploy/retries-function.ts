import { setTimeout as delay } from 'node:timers/promises'
import { createConsumer, type HandlerContext, on } from '../../../src/consumer/index.ts'

/** Counts how often an event was finished, and notes when and in which attempt. */
function finish(pk: string | undefined, { attempt, commit, envelope }: HandlerContext): Promise<unknown> {
  const receives = Number(envelope?.sqs.attributes.ApproximateReceiveCount)
  const change = {
    UpdateExpression: 'ADD commits :one SET attempt = :attempt, receives = :receives, finishedAt = :now',
    ExpressionAttributeValues: { ':one': 1, ':attempt': attempt, ':receives': receives, ':now': Date.now() },
  }
  return commit([{ Update: { TableName: process.env['EFFECTS_TABLE'] ?? '', Key: { pk }, ...change } }])
}

const backoff = { firstSeconds: 1, capSeconds: 1 }

/** The data is the attempt that succeeds. */
const fail = on(
  'check.failing',
  'fail',
  ({ key, data }, ctx) => (ctx.attempt < Number(data) ? Promise.reject(new Error('not yet')) : finish(key, ctx)),
  { maxAttempts: 100, backoff },
)

/** If the data says so, the first attempt ignores its time limit, which ends the process. */
const work = on(
  'check.working',
  'work',
  async ({ key, data }, ctx) => {
    await delay(data === 'hangs' && ctx.attempt === 1 ? 60_000 : 200)
    await finish(key, ctx)
  },
  { timeoutSeconds: 2, backoff },
)

/** If the data says so, it awaits a promise that never settles, with no timer or socket behind it. */
const wait = on(
  'check.waiting',
  'wait',
  ({ key, data }, ctx) => (data === 'hangs' ? new Promise(() => {}) : finish(key, ctx)),
  { maxAttempts: 1 },
)

export const handler = createConsumer({ name: 'check', handlers: [fail, work, wait] })
