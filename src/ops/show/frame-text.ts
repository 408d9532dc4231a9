import { TIMEOUT_SUFFIX } from '../../base/stored-texts.ts'
import { type ErrorChain, MAX_FRAME_LENGTH } from '../../base/thrown.ts'

/**
 * Formats a stored stack frame. Older releases cut off the start of long frames, so the partial first path segment is
 * replaced with an ellipsis.
 */
export function frameText(frame: string): string {
  return frame.length < MAX_FRAME_LENGTH ? frame : frame.replace(/^(?:[^/\\]*(?=[/\\]))?(.*?)\)?$/, '…$1')
}

/** Matches a frame of this package, whether it is installed or runs from its source. */
const OWN_FRAME =
  /dynamodb-outbox.dist[/\\]|src.handler.(define.handler|task.jobs|call-handler|attempt)\.ts|^(permanentError|commitError) \(/
/** In a bundle, only the functions' names show where this package calls a handler. The second form is that of 0.8.0. */
const CALLERS = /^(Object\.)?runOutboxHandler|^Object\.run handle( Object\.run)?( run)?( callHandler|$)/

/** Formats the stack frames of a handler's error, without those of this package. */
export function userFrames({ message, frames }: Omit<ErrorChain, 'causes'>): readonly string[] {
  // The stack of a timeout shows the timer, and not the handler.
  if (message.endsWith(TIMEOUT_SUFFIX)) return []
  const names = frames.map((frame) => frame.replace(/^async |\d* \(.*/g, ''))
  const caller = names.findIndex((_, n) => n > 0 && CALLERS.test(names.slice(n).join(' ')))
  return (caller > 0 ? frames.slice(0, caller) : frames).filter((frame) => !OWN_FRAME.test(frame)).map(frameText)
}
