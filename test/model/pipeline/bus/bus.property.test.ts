import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { runs } from '../../runs.ts'
import { type BusStep, createBusWorld } from './bus-world.ts'

const content = fc.constantFrom('good', 'good', 'good', 'hopeless', 'toxic')
const count = fc.integer({ min: 1, max: 15 })
/**
 * PutEvents entry errors that the event itself did not cause, including an error code that the package does not know.
 */
const entryFault = fc.constantFrom(
  { code: 'ThrottlingException' },
  { code: 'InternalFailure' },
  { code: 'AccessDeniedException', message: 'Not authorized to perform: events:PutEvents' },
  { code: 'SomethingNew', message: 'Parameter Detail is not what it was.' },
)
const requestFault = fc.constantFrom(
  { code: 'InternalException', status: 500 },
  { code: 'ThrottlingException' },
  { code: 'AccessDeniedException' },
)

const step: fc.Arbitrary<BusStep> = fc.oneof(
  fc.record({ do: fc.constant('commit' as const), rows: fc.array(content, { minLength: 1, maxLength: 12 }) }),
  fc.record({ do: fc.constant('commit' as const), rows: fc.array(content, { minLength: 1, maxLength: 12 }) }),
  fc.record({ do: fc.constantFrom('delete-bus' as const, 'create-bus' as const, 'sweep' as const) }),
  fc.record({ do: fc.constant('refuse-entries' as const), count, fault: entryFault }),
  fc.record({ do: fc.constant('fail-requests' as const), count, fault: requestFault }),
  fc.record({ do: fc.constant('wait' as const), seconds: fc.integer({ min: 1, max: 100 }) }),
)

/** Formats the steps one per line, for the assertion's failure message. */
const formatSteps = (steps: readonly BusStep[]): string => steps.map((one) => JSON.stringify(one)).join('\n')

it('an event is marked as relayed only after EventBridge has accepted the event', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 10 }), async (steps) => {
      const { play, end, violations } = createBusWorld()
      for (const one of steps) await play(one)
      await end()
      expect([...violations], formatSteps(steps)).toEqual([])
    }),
    runs(150),
  )
})
