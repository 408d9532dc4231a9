import { EventEmitter } from 'node:events'
import { Agent } from 'node:http'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createRequestLimits } from '../../../src/cli/request-limits.ts'

it('the time at a prompt does not count as silence, even after a request has failed', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const limits = createRequestLimits(new AbortController().signal)
  const agent = Object.assign(new Agent(), { addRequest: (_: unknown) => {} })
  limits.watch(agent)
  const typed = Promise.withResolvers<void>()
  const ended = vi.fn()
  void limits
    .run(async () => {
      const request = Object.assign(new EventEmitter(), { getHeader: () => 'AssumeRole' })
      agent.addRequest(request)
      request.emit('close')
      await limits.awaitCredentials(typed.promise)
      await new Promise(() => {})
    })
    .catch(ended)

  await vi.advanceTimersByTimeAsync(600_000)
  expect(ended).not.toHaveBeenCalled()
  typed.resolve()
  await vi.advanceTimersByTimeAsync(60_000)
  expect(ended).toHaveBeenCalledWith(expect.objectContaining({ name: 'TimeoutError' }))
})
