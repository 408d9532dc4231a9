import { Socket } from 'node:net'
import { expect, it, vi } from 'vitest'
import { createOutput } from '../../../src/cli/output.ts'

it.each([
  ['EPIPE', undefined],
  ['EIO', 'EIO'],
])('after %s, the output has ended, and its failure is %s', async (code, failure) => {
  const stream = Object.assign(new Socket(), {
    fd: 1,
    write: (_: string, done: (error: Error) => void) => done(Object.assign(new Error(), { code })),
  })
  const onEnd = vi.fn()
  const output = createOutput(stream as never, onEnd)

  output.write('ready\n')
  expect(await output.flush()).toBe(failure)
  expect(onEnd).toHaveBeenCalledOnce()
})
