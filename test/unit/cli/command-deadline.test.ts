import { EventEmitter } from 'node:events'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createTimeLimit } from '../../../src/aws/time-limit.ts'
import { createCommandDeadline } from '../../../src/cli/command-deadline.ts'

const requestOf = (action: string) => Object.assign(new EventEmitter(), { getHeader: () => action })

it('the time at a prompt does not count as silence, even after a request has failed', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const deadline = createCommandDeadline(new AbortController().signal)
  const ended = vi.fn()
  void deadline.run(() => new Promise(() => {})).catch(ended)

  const failed = requestOf('AssumeRole')
  deadline.cutOff(failed as never)
  failed.emit('close')
  await vi.advanceTimersByTimeAsync(600_000)
  expect(ended).not.toHaveBeenCalled()

  deadline.cutOff(requestOf('Query') as never)
  await vi.advanceTimersByTimeAsync(60_000)
  expect(ended).toHaveBeenCalledWith(expect.objectContaining({ name: 'TimeoutError' }))
})

/** The deadline of a command that has just got a signal, and never ends by itself. */
function interrupted() {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const deadline = createCommandDeadline(AbortSignal.abort())
  const startTimer = createTimeLimit(30_000)
  void deadline.run(() => new Promise(() => {})).catch(() => {})
  /** Sends a request that takes `ms`. Returns false if it is cut off. */
  const send = async (ms: number, action = 'Query'): Promise<boolean> => {
    const request = requestOf(action)
    const destroy = vi.fn(() => request.emit('error') && request.emit('close'))
    const finish = startTimer(destroy, undefined, deadline.cutOff(request as never))
    await vi.advanceTimersByTimeAsync(ms)
    finish()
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
  return { deadline, send, secondsLeft }
}

it('after a signal, responses give an ordinary command no more time', async () => {
  expect(await interrupted().secondsLeft()).toBe(8)
})

it('other work ends early enough for the held groups, whose resuming then continues', async () => {
  const { deadline, secondsLeft } = interrupted()
  deadline.follow('held')
  expect(await secondsLeft()).toBe(4)
  deadline.follow('resuming')
  expect(await secondsLeft()).toBe(60)
  deadline.follow('ended')
  expect(await secondsLeft()).toBe(5)
})

it('reads do not prolong the resuming while its sends get no response', async () => {
  const { deadline, send, secondsLeft } = interrupted()
  deadline.follow('resuming')
  expect(await send(3000, 'SendMessageBatch')).toBe(false)
  expect(await secondsLeft()).toBe(5)
})

it('after a request was cut off, a resumed group gives the same action new time', async () => {
  const { deadline, send, secondsLeft } = interrupted()
  deadline.follow('resuming')
  expect(await send(3000, 'SendMessageBatch')).toBe(false)
  expect(await send(250, 'SendMessageBatch')).toBe(false)
  expect([await send(2500), await send(2250)]).toEqual([true, true])
  deadline.follow('resumed')
  expect(await send(2500, 'SendMessageBatch')).toBe(true)
  expect(await secondsLeft()).toBe(60)
})
