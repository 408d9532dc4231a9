import { causesOf, errorName, memberOf, thrownMessage } from './errors.ts'
import { given } from './options.ts'

/** One error. Only `message` may contain data of an event. */
type ErrorFacts = {
  readonly name: string
  readonly message: string
  /** Such as `ECONNREFUSED`, or an HTTP status. */
  readonly code?: string
  /** The top of the stack: `function (file:line:column)`. */
  readonly frames: readonly string[]
}

/** A thrown value and its causes. The root cause is the last. */
export type Thrown = ErrorFacts & { readonly causes: readonly ErrorFacts[] }

const MAX_FRAMES = 5
const MAX_FRAME_LENGTH = 200
const MAX_CAUSES = 3

/** Describes any thrown value. Of a long chain of causes, it keeps the first ones and the root. Never throws. */
export function describeThrown(error: unknown): Thrown {
  const all = causesOf(error)
  const causes = all.filter((_, n) => n < MAX_CAUSES - 1 || n === all.length - 1)
  return { ...factsOf(error, MAX_FRAMES), causes: causes.map((cause) => factsOf(cause, 1)) }
}

/** What a log may say about a thrown value: names, codes and frames, but no messages. */
export function thrownFields(error: unknown): Record<string, unknown> {
  const { name, code, frames, causes } = describeThrown(error)
  return {
    ...(name === 'OutboxError' ? { error: code ?? name } : { error: name, ...given({ code }) }),
    ...(frames.length > 0 && { frames }),
    ...(causes.length > 0 && { causes: causes.map(({ message: _, ...cause }) => cause) }),
  }
}

function factsOf(error: unknown, maxFrames: number): ErrorFacts {
  const frames = framesOf(error).slice(0, maxFrames)
  return { name: errorName(error), message: thrownMessage(error), ...given({ code: codeOf(error) }), frames }
}

/** A word or a short number. Text in another form could be data. */
const CODE = /^([A-Za-z][\w.-]{0,63}|\d\w{0,4})$/

function codeOf(error: unknown): string | undefined {
  const own = ['code', 'status', 'statusCode'].map((name) => memberOf(error, name))
  return [...own, memberOf(memberOf(error, '$metadata'), 'httpStatusCode')]
    .filter((code) => typeof code === 'string' || typeof code === 'number')
    .map(String)
    .find((code) => CODE.test(code))
}

function framesOf(error: unknown): readonly string[] {
  const [stack, message] = [memberOf(error, 'stack'), memberOf(error, 'message')]
  if (typeof stack !== 'string') return []
  // A stack starts with the message, which may have lines that look like frames.
  const lines = (typeof message === 'string' && message.includes('\n') ? stack.replace(message, '') : stack).split('\n')
  return lines
    .slice(1)
    .flatMap((line) => /^ {4}at (\P{Cc}+:\d+:\d+\)?)$/u.exec(line)?.[1] ?? [])
    .filter((frame) => !frame.includes('node:internal/'))
    .map((frame) => frame.slice(-MAX_FRAME_LENGTH).toWellFormed())
}
