import type { Attempt, AttemptDependencies } from './task.ts'

/**
 * The warnings that have already been logged. The key is the ledger object, which identifies the consumer or worker.
 */
const logged = new WeakMap<object, Set<string>>()

/** Warns of a mistake in a handler's code once for each handler and process, because every event would repeat it. */
export function warnOnce(
  { ledger }: AttemptDependencies,
  { job, logger }: Attempt,
  message: string,
  fields: Record<string, unknown> = {},
): void {
  const warnings = logged.get(ledger) ?? new Set()
  const warning = `${job.name} ${message}`
  if (!warnings.has(warning)) logger.warn(message, fields)
  logged.set(ledger, warnings.add(warning))
}
