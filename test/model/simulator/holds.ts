import * as fc from 'fast-check'
import { runs } from '../runs.ts'
import type { Simulator } from './simulator.ts'

/**
 * Runs random plans, and fails if one violates an invariant. fast-check then shrinks that plan, and the error shows the
 * seed, the plan, the violations and the transcript.
 */
export async function holds<Plan>(
  plans: fc.Arbitrary<Plan>,
  times: number,
  play: (plan: Plan) => Promise<Simulator>,
): Promise<void> {
  const { stackTraceLimit } = Error
  // Every aborted timer creates an error. Capturing their stack traces would take half of the test's time.
  Error.stackTraceLimit = 0
  const property = fc.asyncProperty(plans, async (plan) => {
    const { violations, transcript } = await play(plan)
    if (violations.length > 0) throw new Error(`${violations.join('\n')}\n\n${transcript.text()}\n`)
  })
  try {
    await fc.assert(property, runs(times))
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}
