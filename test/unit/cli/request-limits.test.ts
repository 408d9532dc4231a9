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

/** The limits of a command that has just got a signal, and never ends by itself. */
function interrupted() {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const limits = createRequestLimits(AbortSignal.abort())
  const agent = Object.assign(new Agent(), { addRequest: (_: unknown) => {} })
  limits.watch(agent)
  void limits.run(() => new Promise(() => {})).catch(() => {})
  /** Sends a request that takes `ms`. Returns false if it is cut off. */
  const send = async (ms: number, action = 'Query'): Promise<boolean> => {
    const request = new EventEmitter()
    const destroy = vi.fn(() => request.emit('error') && request.emit('close'))
    agent.addRequest(Object.assign(request, { getHeader: () => action, destroy }))
    await vi.advanceTimersByTimeAsync(ms)
    if (destroy.mock.calls.length > 0) return false
    const response = Object.assign(new EventEmitter(), { statusCode: 200 })
    request.emit('response', response)
    response.emit('end')
    return request.emit('close')
  }
  /** Counts the requests of one second each that succeed in a row, up to 60. */
  const secondsLeft = async (): Promise<number> => {
    let seconds = 0
    while (seconds < 60 && (await send(1000))) seconds += 1
    return seconds
  }
  return { limits, send, secondsLeft }
}

it('after a signal, responses give an ordinary command no more time', async () => {
  expect(await interrupted().secondsLeft()).toBe(8)
})

it('other work ends early enough for the held groups, whose resuming then continues', async () => {
  const { limits, secondsLeft } = interrupted()
  limits.follow('held')
  expect(await secondsLeft()).toBe(4)
  limits.follow('resuming')
  expect(await secondsLeft()).toBe(60)
  limits.follow('ended')
  expect(await secondsLeft()).toBe(5)
})

it('reads do not prolong the resuming while its sends get no response', async () => {
  const { limits, send, secondsLeft } = interrupted()
  limits.follow('resuming')
  expect(await send(3000, 'SendMessageBatch')).toBe(false)
  expect(await secondsLeft()).toBe(5)
})

it('after a request was cut off, a resumed group gives the same action new time', async () => {
  const { limits, send, secondsLeft } = interrupted()
  limits.follow('resuming')
  expect(await send(3000, 'SendMessageBatch')).toBe(false)
  expect([await send(2500), await send(2500)]).toEqual([true, true])
  limits.follow('resumed')
  expect(await send(2500, 'SendMessageBatch')).toBe(true)
  expect(await secondsLeft()).toBe(60)
})
