import { HANDLER_NAME_PATTERN } from '../base/handler-names.ts'
import { HANDLER_SEPARATOR } from '../base/stored-texts.ts'

/** Returns the handler that a worker has named at the start of a dead row's `failure`. Undefined if it names none. */
export function handlerInFailure(failure = ''): string | undefined {
  const [stated = ''] = failure.split(HANDLER_SEPARATOR, 1)
  return HANDLER_NAME_PATTERN.test(stated) ? stated : undefined
}
