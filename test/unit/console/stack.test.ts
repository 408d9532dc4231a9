import { expect, it } from 'vitest'
import { stackOf } from '../../../src/console/views/describe-state.ts'

it('the console drops the partial folder name from a truncated stack frame', () => {
  const frame = `e_modules/${'a/'.repeat(100)}`.slice(0, 187)
  expect(stackOf({ name: 'Error', message: '', frames: [`${frame}/ship.js:3:1)`], causes: [] })).toEqual([
    expect.stringMatching(/^at …\/a\/.*ship\.js:3:1$/),
  ])
})

it('the console shows no stack trace for a handler timeout', () => {
  const message = 'the handler has not ended after 3 s (timeoutSeconds)'
  expect(stackOf({ name: 'TimeoutError', message, frames: ['expire (time-limit.ts:30:31)'], causes: [] })).toEqual([])
})
