import { expect, it } from 'vitest'
import { OutboxError } from '../../../../src/base/errors.ts'
import { isolateSuspects } from '../../../../src/console/dev/dev-function.ts'

it('`dev` retries messages one at a time after a process crash', async () => {
  const steps: string[] = []
  const runner = (run: (id: string) => Promise<void>) => ({
    prepare: async () => (invocation: { event: { Records: readonly { messageId: string }[] } }) =>
      run(invocation.event.Records[0]?.messageId ?? ''),
    stop: async () => {},
  })
  const shared = runner(async (id) => {
    throw id === 'c' ? new Error('cannot load') : new OutboxError('UNAVAILABLE', 'the process ended')
  })
  const alone = runner(async (id) => {
    steps.push(`start ${id}`)
    await new Promise(setImmediate)
    steps.push(`end ${id}`)
  })
  const run = await isolateSuspects(shared, alone).prepare()
  const invoke = (messageId: string) =>
    run({ event: { Records: [{ messageId }] }, ended: new AbortController().signal } as never)
  for (const _ of ['crash', 'retry']) await Promise.allSettled(['a', 'b', 'c'].map(invoke))
  expect(steps).toEqual(['start a', 'end a', 'start b', 'end b'])
})

it('`dev` skips a crash retry that timed out while queued behind other retries', async () => {
  const started: unknown[] = []
  const crashing = (note: (id: unknown) => unknown) => ({
    prepare: async () => async (invocation: { requestId: string }) => {
      note(invocation.requestId)
      throw new OutboxError('UNAVAILABLE', 'the process ended')
    },
    stop: async () => {},
  })
  const [shared, alone] = [crashing(() => {}), crashing((id) => started.push(id))]
  const run = await isolateSuspects(shared, alone).prepare()
  const invoke = (id: string, ended = new AbortController().signal) =>
    run({ event: { Records: [{ messageId: id }] }, requestId: id, ended } as never)
  await Promise.allSettled([invoke('a'), invoke('b'), invoke('c')])
  await Promise.allSettled([invoke('a'), invoke('b', AbortSignal.abort()), invoke('c')])
  expect(started).toEqual(['a', 'c'])
})
