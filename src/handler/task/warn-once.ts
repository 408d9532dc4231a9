import type { Attempt, AttemptDependencies } from './task.ts'

/**
 * The warnings that have already been logged. The key is the ledger object, which identifies the consumer or worker.
 */
const logged = new WeakMap<object, Set<string>>()

/**
 * Logs a warning about a mistake in a handler's code. Each process logs it only once per handler, because it would
 * otherwise repeat for every event.
 */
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
