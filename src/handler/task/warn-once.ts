import type { Attempt, AttemptDependencies } from './task.ts'

/**
 * Logs a warning about a mistake in a handler's code. Each process logs it only once per handler, because it would
 * otherwise repeat for every event.
 */
export function warnOnce(
  { memory }: AttemptDependencies,
  { job, logger }: Attempt,
  message: string,
  fields: Record<string, unknown> = {},
): void {
  const warning = `${job.name} ${message}`
  if (!memory.loggedWarnings.has(warning)) logger.warn(message, fields)
  memory.loggedWarnings.add(warning)
}
