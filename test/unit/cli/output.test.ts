import { PassThrough } from 'node:stream'
import { expect, it } from 'vitest'
import { createOutput } from '../../../src/cli/output.ts'

it('writes to the stream if fstat fails for its file descriptor', async () => {
  const stream = Object.assign(new PassThrough(), { fd: 2 ** 30 })
  const output = createOutput(stream as never)
  output.write('ready\n')
  expect(await output.flush()).toBeUndefined()
  expect(String(stream.read())).toBe('ready\n')
})
