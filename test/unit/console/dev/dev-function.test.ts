import { expect, it, vi } from 'vitest'
import { OutboxError } from '../../../../src/base/errors.ts'
import { isolateSuspects, returnUnstarted } from '../../../../src/console/dev/dev-function.ts'
import { REPLACED, reloadingRunner } from '../../../../src/console/dev/reloading-runner.ts'
import { asFailedStart } from '../../../../src/testing/lambda/failed-start.ts'
import type { Invocation, Run, Runner } from '../../../../src/testing/lambda/function.ts'
import { type SqsEvent, sqsRecord } from '../../../../src/testing/lambda-events.ts'

const invocationOf = (id: string, ended = new AbortController().signal): Invocation<SqsEvent> => ({
  event: { Records: [{ ...sqsRecord({ body: '' }), messageId: id, receiptHandle: `handle ${id}` }] },
  functionName: 'shop',
  requestId: id,
  deadline: 0,
  ended,
})
const runnerOf = (run: Run<SqsEvent>): Runner<SqsEvent> => ({ prepare: async () => run, stop: async () => {} })
const ended = (): Error => new OutboxError('UNAVAILABLE', 'the process ended')

it('`dev` retries messages at once and one at a time after a process crash', async () => {
  const steps: string[] = []
  const errors: Record<string, Error> = { c: new Error('cannot load'), d: asFailedStart(ended()) }
  const shared = runnerOf(({ requestId }) => Promise.reject(errors[requestId] ?? ended()))
  const alone = runnerOf(async ({ requestId }) => {
    steps.push(`start ${requestId}`)
    await new Promise(setImmediate)
    steps.push(`end ${requestId}`)
  })
  const run = await isolateSuspects(shared, alone, async (handle) => void steps.push(`wake ${handle}`)).prepare()
  for (const _ of ['crash', 'retry']) await Promise.allSettled(['a', 'b', 'c', 'd'].map((id) => run(invocationOf(id))))
  expect(steps).toEqual(['wake handle a', 'wake handle b', 'start a', 'end a', 'start b', 'end b'])
})

it('`dev` returns a message to its queue only if its invocation has not started', async () => {
  const wake = vi.fn(async (_: string) => {})
  const timedOut = AbortSignal.abort(new Error('the invocation has ended'))
  const failWith = (error: unknown, invocation: Invocation<SqsEvent>) =>
    returnUnstarted(() => Promise.reject(error), wake)(invocation)

  expect(await failWith(REPLACED, invocationOf('a'))).toEqual({ batchItemFailures: [{ itemIdentifier: 'a' }] })
  await failWith(timedOut.reason, invocationOf('b', timedOut))
  await expect(failWith(ended(), invocationOf('c', timedOut))).rejects.toThrow('the process ended')
  expect(wake.mock.calls.flat()).toEqual(['handle a', 'handle b'])
})

it('a reload ends the old code as soon as no invocation is in its consumer', async () => {
  const killed = Promise.withResolvers<never>()
  const handled = Promise.withResolvers<string>()
  const stop = vi.fn(async () => killed.reject(ended()))
  const run: Run<SqsEvent> = ({ requestId, report }) => {
    if (requestId === 'in wrapper') return killed.promise
    report?.({ outline: { name: 'shop', handlers: [], ignore: [] } })
    return handled.promise
  }
  const prepare = vi.fn(async () => run)
  const runner = reloadingRunner(() => ({ prepare, stop }))

  const inHandler = (await runner.prepare())(invocationOf('in handler'))
  const inWrapper = (await runner.prepare())(invocationOf('in wrapper'))
  prepare.mockReturnValueOnce(killed.promise)
  const results = Promise.allSettled([inHandler, inWrapper, runner.prepare()])
  runner.reload()
  expect(stop).not.toHaveBeenCalled()

  handled.resolve('done')
  const replaced = { status: 'rejected', reason: REPLACED }
  expect(await results).toEqual([{ status: 'fulfilled', value: 'done' }, replaced, replaced])
})
