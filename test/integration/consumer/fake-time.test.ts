import * as consumer from '../../../src/consumer/index.ts'
import * as main from '../../../src/index.ts'
import * as testing from '../../../src/testing/index.ts'
import { testWithFakeTime } from '../../support/fake-time-programs.ts'
import { testWithOwnClock } from '../../support/own-clock-programs.ts'

testWithFakeTime({ ...main, ...consumer, ...testing })
testWithOwnClock({ ...consumer, ...testing })
