import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { afterEach, expect, it, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { readSection } from '../../support/project/pages.ts'

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

/** Stubs `send` on the prototype, as aws-sdk-client-mock does. */
function transactAgainst(error: Error) {
  const send = vi.spyOn(DynamoDBClient.prototype, 'send').mockRejectedValue(error as never)
  const outbox = createOutbox({ client: new DynamoDBClient({ region: 'eu-west-1' }), tableName: 'outbox' })
  const thrown = outbox.transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] }).catch((one) => one)
  return { send, thrown }
}

it('a mocked error with the status of the page is the cause of the first failure', async () => {
  const section = await readSection('docs/reference/local-aws.md#mock-the-aws-sdk')
  const httpStatusCode = Number(/\$metadata: \{ httpStatusCode: (\d+) \}/.exec(section)?.[1])
  const error = Object.assign(new Error('mocked'), { $metadata: { httpStatusCode } })
  const { send, thrown } = transactAgainst(error)
  expect((await thrown).cause).toBe(error)
  expect(send).toHaveBeenCalledOnce()
})

it('a mocked error without a status is retried as a lost response', async () => {
  vi.useFakeTimers()
  const { send, thrown } = transactAgainst(new Error('mocked'))
  await vi.advanceTimersByTimeAsync(60_000)
  expect(await thrown).toMatchObject({ code: 'OUTCOME_UNKNOWN' })
  expect(send.mock.calls.length).toBeGreaterThan(1)
})
