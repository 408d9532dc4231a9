import { TIMEOUT_SUFFIX } from '../../base/stored-texts.ts'
import { type ErrorChain, MAX_FRAME_LENGTH } from '../../base/thrown.ts'

/*
 * Which stack frames of a handler's error belong to the user's code? A stored stack begins where the error was made:
 *
 *   permanentError (/var/task/index.js:90:10)                   dropped: a frame of this package
 *   charge (/var/task/index.js:12:9)                            shown
 *   async pay (/var/task/index.js:31:3)                         shown
 *   async Object.runOutboxHandler (/var/task/index.js:70:7)     cut from here on: this package calls the handler
 *   async v (/var/task/index.js:55:1)
 *
 * In a bundle, all frames have the same file, so only the function names show where to cut.
 */

/** Formats the stack frames of a handler's error, without those of this package. */
export function userFrames({ message, frames }: Omit<ErrorChain, 'causes'>): readonly string[] {
  // The stack of a timeout shows the timer, and not the handler.
  if (message.endsWith(TIMEOUT_SUFFIX)) return []

  return aboveHandlerCall(frames)
    .filter((frame) => !isPackageFrame(frame))
    .map(frameText)
}

/** Cuts the stack where this package calls the handler. It never cuts at the top frame. */
function aboveHandlerCall(frames: readonly string[]): readonly string[] {
  const names = frames.map(functionName)
  const call = names.findIndex((_, n) => n > 0 && startsWithHandlerCall(names.slice(n)))
  return call === -1 ? frames : frames.slice(0, call)
}

/** `async handle2 (/var/task/index.js:1:2)` gives `handle`. A bundler adds the digits to tell equal names apart. */
const functionName = (frame: string): string => frame.replace(/^async |\d* \(.*/g, '')

/** The function that calls every handler. Its name is made to survive a minifier. */
const HANDLER_CALL = /^(Object\.)?runOutboxHandler/

/**
 * Some stored stacks have no such function, and a user's own functions can be named `run` and `handle`. So the whole
 * sequence of callers must match, up to `callHandler` or the end of the stored stack: `Object.run handle Object.run
 * run`, where each of the last two may be missing.
 */
const HANDLER_CALL_OF_0_8_0 = /^Object\.run handle( Object\.run)?( run)?( callHandler|$)/

function startsWithHandlerCall(names: readonly string[]): boolean {
  const sequence = names.join(' ')
  return HANDLER_CALL.test(sequence) || HANDLER_CALL_OF_0_8_0.test(sequence)
}

/** A `.` between two names stands for the path separator, which can be `/` or `\`. */
const PACKAGE_FRAMES = [
  // Installed: `run (/app/node_modules/dynamodb-outbox/dist/consumer.js:1:2)`
  /dynamodb-outbox.dist[/\\]/,
  // Run from its source: `attempt (/repo/src/handler/attempt.ts:1:2)`
  /src.handler.(define.handler|task.jobs|call-handler|attempt)\.ts/,
  // A function that creates an error, in any file: `permanentError (/var/task/index.js:1:2)`
  /^(permanentError|commitError) \(/,
]

const isPackageFrame = (frame: string): boolean => PACKAGE_FRAMES.some((pattern) => pattern.test(frame))

/**
 * Formats a stored stack frame. Some rows have only the last `MAX_FRAME_LENGTH` characters of a long frame, so it can
 * begin in the middle of a folder's name: `dules/shop/index.js:1:2)` is shown as `…/shop/index.js:1:2`.
 */
export function frameText(frame: string): string {
  if (frame.length < MAX_FRAME_LENGTH) return frame
  return frame.replace(/^(?:[^/\\]*(?=[/\\]))?(?<rest>.*?)\)?$/, '…$<rest>')
}
