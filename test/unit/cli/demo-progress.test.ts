import { expect, it, vi } from 'vitest'
import { OutboxError } from '../../../src/base/errors.ts'
import { waitWhileMoving } from '../../../src/cli/demo/progress.ts'

const TIMED_OUT = new OutboxError('TIMED_OUT', 'Still waiting for 3 messages.')

it('the demo keeps waiting while events are handled, however slowly, and prints each change', async () => {
  let waits = 0
  const say = vi.fn()
  const wait = async () => (++waits < 400 ? Promise.reject(TIMED_OUT) : 'idle')
  expect(await waitWhileMoving(wait, { describe: async () => `${Math.floor(waits / 100)}`, say })).toBe('idle')
  expect(say.mock.calls.flat()).toEqual(['0', '1', '2', '3'])
})

it.each([
  ['when nothing moves', TIMED_OUT, 'No event was handled for 10 minutes. Still waiting for 3 messages.'],
  ['on any other error', new Error('refused'), 'refused'],
])('the demo gives up %s', async (_, error, message) => {
  const waiting = waitWhileMoving(() => Promise.reject(error), { describe: async () => '7', say: () => {} })
  await expect(waiting).rejects.toMatchObject({ message })
})
