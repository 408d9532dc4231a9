import { OutboxError } from '../base/errors.ts'
import { type GroupFailure, groupFailureOf } from '../event/define-event.ts'
import type { NewEvent } from '../event/event.ts'
import { convertData, prepareCheck } from '../event/schema/check-data.ts'
import { brokenNameRule, invalidEvent } from '../event/validate.ts'

/**
 * If the `group` function of an event's definition has failed, returns a promise that rejects with `INVALID_EVENT`.
 * Otherwise it returns undefined, so that the caller need not wait. `path` locates the event, as in `events[1]`.
 */
export function refuseFailedGroup(event: NewEvent, path: string): Promise<never> | undefined {
  const failure = groupFailureOf(event)
  return failure && refuse(event, path, failure)
}

async function refuse(event: NewEvent, path: string, failure: GroupFailure): Promise<never> {
  // Invalid data is the usual cause, and the schema explains it better.
  await prepareCheck(event, convertData(event, event.data, path), path)?.()

  if ('returned' in failure)
    throw invalidEvent(`${path}.group`, `comes from the event's definition, and ${brokenNameRule(failure.returned)}`)
  // The message of the thrown error may quote the data.
  const message = `The definition's group function threw an error for ${path}.data. For the reason, see error.cause.`
  throw new OutboxError('INVALID_EVENT', message, { details: { path: `${path}.group` }, cause: failure.thrown })
}
