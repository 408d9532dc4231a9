import { expect, it } from 'vitest'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import { askConsumer } from '../../../../src/testing/lambda/ask-consumer.ts'
import type { Runner } from '../../../../src/testing/lambda/function.ts'
import type { SqsEvent } from '../../../../src/testing/lambda-events.ts'
import { waitFor } from '../../../../src/testing/wait.ts'

const OUTLINE = { name: 'shop', handlers: [], ignore: [] }

/** Asks a function whose wrapper never returns. */
async function askHanging(reachesConsumer: boolean, onTimeout?: 'reject'): Promise<unknown> {
  const clock = createManualClock()
  const runner: Runner<SqsEvent> = {
    prepare: async () => (invocation) => {
      if (reachesConsumer) invocation.report?.({ outline: OUTLINE })
      return new Promise(() => {})
    },
    stop: async () => {},
  }

  const answer = askConsumer(runner, clock, onTimeout).catch((error: Error) => error.message)
  await waitFor(() => clock.sleepers() > 0)
  await clock.advance(30_000)
  return answer
}

it('tells `dev` of a wrapper that hangs before it calls the consumer', async () => {
  expect(await askHanging(false, 'reject')).toMatch(/that call timed out\. Check whether its start-up code waits/)
})

it('uses the event types of a consumer whose wrapper hangs after the call', async () => {
  expect(await askHanging(true, 'reject')).toEqual(OUTLINE)
})

it('lets the test kit send all events to a function that hangs', async () => {
  expect(await askHanging(false)).toBe('everything')
})
