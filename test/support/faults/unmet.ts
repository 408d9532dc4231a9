/**
 * The faults of the running test that no request has met yet. `tooling/unmet-faults.ts` fails the test for them.
 * This file does not import Vitest, because benchmarks and other programs load it too. Nothing is checked there.
 */
export const unmetFaults = new Set<Error>()

/** Notes that a request must meet a fault. Call the returned function when one does. */
export function mustBeMet(what: string): () => void {
  // Its stack shows the line of the test that has added the fault.
  const unmet = new Error(`No request has met ${what}`)
  unmetFaults.add(unmet)
  return () => void unmetFaults.delete(unmet)
}
