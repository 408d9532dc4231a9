import fc from 'fast-check'
import { runs } from '../runs.ts'
import type { Stage } from './stage.ts'

/**
 * Runs random plans, and fails if one violates an invariant. fast-check then shrinks that plan, and the error shows the
 * seed, the plan, the violations and the transcript.
 */
export async function holds<Plan>(
  plans: fc.Arbitrary<Plan>,
  times: number,
  play: (plan: Plan) => Promise<Stage>,
): Promise<void> {
  const { stackTraceLimit } = Error
  // Every aborted timer creates an error. Capturing their stack traces would take half of the test's time.
  Error.stackTraceLimit = 0
  const property = fc.asyncProperty(plans, async (plan) => {
    const { breaches, story } = await play(plan)
    if (breaches.length > 0) throw new Error(`${breaches.join('\n')}\n\n${story.text()}\n`)
  })
  try {
    await fc.assert(property, runs(times))
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}
