import { causesOf, errorName, propertyOf, thrownMessage } from './errors.ts'
import { omitUndefined } from './options.ts'

/** One error. Only `message` may contain data of an event. */
type ErrorFacts = {
  readonly name: string
  readonly message: string
  /** Such as `ECONNREFUSED`, or an HTTP status. */
  readonly code?: string
  /** Where it was thrown, and the frames of the user's code: `function (file:line:column)`. */
  readonly frames: readonly string[]
}

/** A thrown value and its causes. The root cause is the last. */
export type Thrown = ErrorFacts & { readonly causes: readonly ErrorFacts[] }

const MAX_FRAMES = 5
/** If the AWS SDK is bundled, its frames look like the user's, and fill most of the ten that Node keeps. */
const MAX_SDK_FRAMES = 10
export const MAX_FRAME_LENGTH = 200
const MAX_CAUSES = 3

/** Describes any thrown value. Of a long chain of causes, it keeps the first ones and the root. Never throws. */
export function describeThrown(error: unknown): Thrown {
  const all = causesOf(error)
  const causes = all.filter((_, n) => n < MAX_CAUSES - 1 || n === all.length - 1)
  return { ...factsOf(error, mainFrames(error)), causes: causes.map((cause) => factsOf(cause, causeFrame(cause))) }
}

/** Also true for an error of another realm, as in Jest. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]'
}

/** What a log may say about a thrown value: names, codes and frames, but no messages. */
export function thrownFields(error: unknown): Record<string, unknown> {
  const { name, code, frames, causes } = describeThrown(error)
  return {
    ...(name === 'OutboxError' ? { error: code ?? name } : { error: name, ...omitUndefined({ code }) }),
    ...(frames.length > 0 && { frames }),
    ...(causes.length > 0 && { causes: causes.map(({ message: _, ...cause }) => cause) }),
  }
}

function factsOf(error: unknown, whole: readonly string[]): ErrorFacts {
  const frames = whole.map(shortenFrame)
  return { name: className(error), message: thrownMessage(error), ...omitUndefined({ code: codeOf(error) }), frames }
}

/** Keeps the function and the end of the path, and puts `…` for the folders between them. */
function shortenFrame(frame: string): string {
  if (frame.length < MAX_FRAME_LENGTH) return frame.toWellFormed()
  const name = /^[^(/\\]{1,100} \(/.exec(frame)?.[0] ?? (frame.endsWith(')') ? '(' : '')
  const end = frame.slice(name.length + 2 - MAX_FRAME_LENGTH)
  return `${name}…${end.slice(Math.max(0, end.search(/[/\\]/)))}`.toWellFormed()
}

const BUILT_IN = /^(Aggregate|Eval|Range|Reference|Syntax|Type|URI)?Error$/
/** A minifier leaves names of one or two characters, which say less than `Error`. */
const CLASS_NAME = /^[\w$]{3,128}$/

/** A class that extends `Error` inherits its name, unless it sets one. */
function className(error: unknown): string {
  const name = errorName(error)
  if (!BUILT_IN.test(name)) return name
  try {
    const own: unknown = isError(error) && !Object.hasOwn(error, 'name') && error.constructor.name
    return typeof own === 'string' && CLASS_NAME.test(own) ? own : name
  } catch {
    return name
  }
}

const isUserFrame = (frame: string): boolean => !/[/\\]node_modules[/\\]|(^|[( ])node:/.test(frame)

/** The top frame, and then those of the user's code. A library can have many frames between them. */
function mainFrames(error: unknown): readonly string[] {
  const all = framesOf(error)
  const chosen = all.some(isUserFrame) ? all.filter((frame, n) => n === 0 || isUserFrame(frame)) : all
  return chosen.slice(0, propertyOf(error, '$metadata') === undefined ? MAX_FRAMES : MAX_SDK_FRAMES)
}

function causeFrame(cause: unknown): readonly string[] {
  const all = framesOf(cause)
  return (all.some(isUserFrame) ? all.filter(isUserFrame) : all).slice(0, 1)
}

/** A word or a short number. Text in another form could be data. */
const CODE = /^([A-Za-z][\w.-]{0,63}|\d\w{0,4})$/

function codeOf(error: unknown): string | undefined {
  const own = ['code', 'status', 'statusCode'].map((name) => propertyOf(error, name))
  return [...own, propertyOf(propertyOf(error, '$metadata'), 'httpStatusCode')]
    .filter((code) => typeof code === 'string' || typeof code === 'number')
    .map(String)
    .find((code) => CODE.test(code))
}

function framesOf(error: unknown): readonly string[] {
  const [stack, message] = [propertyOf(error, 'stack'), propertyOf(error, 'message')]
  if (typeof stack !== 'string') return []
  // A stack starts with the message, which may have lines that look like frames.
  const lines = (typeof message === 'string' && message.includes('\n') ? stack.replace(message, '') : stack).split('\n')
  return lines
    .slice(1)
    .flatMap((line) => /^ {4}at (\P{Cc}+:\d+:\d+\)?)$/u.exec(line)?.[1] ?? [])
    .filter((frame) => !frame.includes('node:internal/'))
}
