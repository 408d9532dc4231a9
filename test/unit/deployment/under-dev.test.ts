import { expect, it, onTestFinished, vi } from 'vitest'
import { ADDRESS_VARIABLE, DEV_VARIABLE, isUnderDev } from '../../../src/deployment/settings.ts'

const LOCAL = '{"sqsEndpoint":"http://127.0.0.1:9"}'

// Under `dev`, a consumer reads its pauses for every event, and a paused worker does not back off.
it.each([
  ['a process of `dev`', LOCAL, '4870', true],
  ['a process of the test kit', LOCAL, undefined, false],
  ['a deployed function that has the variable of `dev`', undefined, '4870', false],
])('tells whether `dev` has started %s', (_, address, port, expected) => {
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv(ADDRESS_VARIABLE, address)
  vi.stubEnv(DEV_VARIABLE, port)
  expect(isUnderDev()).toBe(expected)
})
