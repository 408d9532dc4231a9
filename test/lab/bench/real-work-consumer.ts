import { appendFileSync } from 'node:fs'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { connectLocalAws } from '../../../src/testing/index.ts'

const { clock } = connectLocalAws()
const { NOTES = '' } = process.env
const PAGE = 40

const call = on('call', 'call', () => appendFileSync(NOTES, `${Date.now()}\n`), {
  rateLimit: { runs: 5, perSeconds: 1 },
})

/** One item and one event for each recipient. Each 50th page notes the memory that the process keeps. */
const fanOut = on(
  'campaign',
  'fan-out',
  async ({ data }, { cursor: from = 0, commit }) => {
    const numbers = Array.from({ length: Math.min(PAGE, Number(data) - from) }, (_, n) => from + n)
    const add = {
      TableName: 'recipients',
      UpdateExpression: 'ADD times :one',
      ExpressionAttributeValues: { ':one': 1 },
    }
    await commit(
      numbers.map((n) => ({ Update: { ...add, Key: { n } } })),
      {
        events: numbers.map((n) => ({ source: 'mail', type: 'one', data: n })),
        next: from + PAGE < Number(data) && from + PAGE,
      },
    )
    if (from % (50 * PAGE) !== 0) return
    gc?.()
    appendFileSync(NOTES, `${process.pid} ${process.memoryUsage().heapUsed}\n`)
  },
  { maxAttempts: 100, backoff: { firstSeconds: 0 } },
)

export const handler = createConsumer({
  name: 'mail',
  clock,
  handlers: [call, fanOut],
  logger: { info() {}, warn() {}, error() {} },
})
