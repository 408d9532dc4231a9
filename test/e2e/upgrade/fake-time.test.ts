import { describe } from 'vitest'
import { testWithFakeTime } from '../../support/fake-time-programs.ts'
import { testWithOwnClock } from '../../support/own-clock-programs.ts'
import { load } from '../../support/project/released.ts'

// These tests fail on version 0.15.0, which stopped waiting at the deadline outside Lambda too.
describe.each(['0.14.0', 'main'] as const)("a user's test with fake time, on version %s", async (version) => {
  testWithFakeTime(await load(version, 'src/index.ts', 'src/consumer/index.ts', 'src/testing/index.ts'))
})

describe.each(['0.14.0', '0.15.0', 'main'] as const)("a user's own clock, on version %s", async (version) => {
  testWithOwnClock(await load(version, 'src/consumer/index.ts', 'src/testing/index.ts'))
})
