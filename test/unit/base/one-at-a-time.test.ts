import { expect, it, vi } from 'vitest'
import { oneAtATime } from '../../../src/base/one-at-a-time.ts'

it('starts the next piece of work when the one before it has ended, even with an error', async () => {
  const inTurn = oneAtATime()
  const first = Promise.withResolvers<never>()
  const second = vi.fn(async () => 'done')
  const results = Promise.allSettled([inTurn(() => first.promise), inTurn(second)])
  await new Promise(setImmediate)
  expect(second).not.toHaveBeenCalled()

  first.reject('denied')
  expect(await results).toEqual([
    { status: 'rejected', reason: 'denied' },
    { status: 'fulfilled', value: 'done' },
  ])
})
