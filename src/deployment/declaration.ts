import { checkShortName, HANDLER, invalidSetting, isText, omitUndefined } from '../base/options.ts'

/** The options of `createConsumer`. Only these members are read. */
export type ConsumerDeclaration = {
  readonly name: string
  readonly handlers: readonly {
    readonly name: string
    readonly types: readonly string[]
    readonly onDeadLetter?: 'continue' | 'hold'
    readonly timeoutSeconds?: number | undefined
    readonly emits?: readonly string[] | undefined
    readonly rateLimit?: object | undefined
  }[]
  readonly ignore?: readonly string[]
  readonly decodeFirst?: boolean
  readonly ledger?: unknown
  readonly outbox?: unknown
}

/** Which types a consumer takes and writes, and the rate limits that it shares, as plain data. */
export type ConsumerOutline = {
  readonly name: string
  readonly handlers: readonly {
    readonly name: string
    readonly types: readonly string[]
    readonly emits?: readonly string[]
    readonly rateLimit?: { readonly name: string; readonly runs?: number; readonly perSeconds?: number }
  }[]
  readonly ignore: readonly string[]
  /** Its `decode` may give an event any type. So the types of its handlers do not say which events it needs. */
  readonly decodeFirst?: true
}

const EXAMPLE = "export const shipping = { name: 'shipping', handlers: [ship] }"

/**
 * Throws `INVALID_SETTING` if this is not the options of `createConsumer`. It looks only at their shape, because ESM and
 * CommonJS may have loaded two copies of this package.
 */
export function checkDeclaration(path: string, declaration: ConsumerDeclaration): void {
  // Middleware would hide anything that `createConsumer` had put on its function.
  if (typeof declaration === 'function')
    throw invalidSetting(path, `must be the options of createConsumer, not a function. Export them: ${EXAMPLE}`)
  const { name, handlers, ignore = [] } = (declaration ?? {}) as Partial<ConsumerDeclaration>
  if (!Array.isArray(handlers) || handlers.length === 0)
    throw invalidSetting(path, `must be the options of createConsumer, with at least one handler: ${EXAMPLE}`)
  checkShortName(`${path}.name`, name as string)
  for (const [n, handler] of handlers.entries()) {
    if (!isTextList(handler?.types) || handler.types.length === 0)
      throw invalidSetting(`${path}.handlers[${n}]`, 'must be made by on')
    checkShortName(`${path}.handlers[${n}].name`, handler.name)
    if (!isTextList(handler.emits ?? []))
      throw invalidSetting(`${path}.handlers[${n}].emits`, 'must be an array of types')
  }
  if (!isTextList(ignore)) throw invalidSetting(`${path}.ignore`, 'must be an array of types')
}

const isTextList = (value: unknown): value is readonly string[] => Array.isArray(value) && value.every(isText)

export function outlineOf({ name, handlers, ignore = [], decodeFirst }: ConsumerDeclaration): ConsumerOutline {
  return {
    name,
    handlers: handlers.map(({ name, types, emits, rateLimit }) => {
      const { name: shared, runs, perSeconds } = Object(rateLimit)
      return {
        name,
        types: [...types],
        ...(isTextList(emits) && { emits: [...emits] }),
        ...(isText(shared) && { rateLimit: { name: shared, ...omitUndefined({ runs, perSeconds }) } }),
      }
    }),
    ignore: [...ignore],
    ...(decodeFirst && { decodeFirst }),
  }
}

/** Reads the JSON of an outline. Undefined if it is something else. */
export function parseOutline(text: unknown): ConsumerOutline | undefined {
  try {
    const stored = JSON.parse(String(text)) as ConsumerOutline
    const isSound = [stored.name, ...stored.handlers.map(({ name }) => name)].every(isText)
    return isSound && [stored.ignore, ...stored.handlers.map(({ types }) => types)].every(isTextList)
      ? outlineOf(stored)
      : undefined
  } catch {
    return undefined
  }
}

/** The names of the handlers, as the ledger and the commands have them: `shipping/ship`. */
export function handlerNames({ name, handlers }: ConsumerOutline): string[] {
  return [...new Set(handlers.map((handler) => `${name}/${handler.name}`))]
}

/** The types that these handlers declare in `emits`, sorted. Undefined if none has this option. */
export function emittedTypes(handlers: ConsumerDeclaration['handlers']): string[] | undefined {
  const lists = handlers.map(({ emits }) => emits).filter(isTextList)
  return lists.length === 0 ? undefined : [...new Set(lists.flat())].sort()
}

/** Whether this could be a result of {@link handlerNames}. */
export function isHandlerList(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every((name) => typeof name === 'string' && HANDLER.test(name))
}

/** The `timeoutSeconds` of a handler. It is not part of an outline. */
export type DeclaredTimeLimit = { readonly handler: string; readonly seconds: number }

/** Undefined if no handler has a time limit. */
export function longestTimeLimit({ name, handlers }: ConsumerDeclaration): DeclaredTimeLimit | undefined {
  const limits = handlers.map((one) => ({ handler: `${name}/${one.name}`, seconds: one.timeoutSeconds }))
  return limits.filter(isTimeLimit).sort((a, b) => b.seconds - a.seconds)[0]
}

export function isTimeLimit(value: unknown): value is DeclaredTimeLimit {
  const { handler, seconds } = Object(value)
  return isHandlerList([handler]) && Number.isFinite(seconds)
}

/** Says what to do if Lambda would end the function before this limit is reached. Otherwise undefined. */
export function describeShortTimeout(limit: DeclaredTimeLimit | undefined, timeoutSeconds: number): string | undefined {
  if (limit === undefined || timeoutSeconds > limit.seconds) return undefined
  return `The handler ${limit.handler} has timeoutSeconds: ${limit.seconds}, but its function ends after ${timeoutSeconds} seconds. So that limit never applies. Give the function a longer timeout, or lower the limit.`
}

/** The types that must reach the consumer. Undefined if they are not known. Sorted, so that only a new type changes a stack. */
export function handledTypes({ handlers, decodeFirst }: ConsumerOutline): string[] | undefined {
  return decodeFirst ? undefined : [...new Set(handlers.flatMap(({ types }) => types))].sort()
}

/** Which events a route takes. */
export type Selection = { readonly source?: string | readonly string[]; readonly type?: string | readonly string[] }

/**
 * The routes of one consumer. The constructs, `template`, `dev` and the test kit all use this function, so an event goes
 * the same way in each. `selection.type` replaces the handled types. Ignored types get a route to nowhere: without a
 * route, their rows would become dead.
 */
export function deriveRoutes<Destination>(
  outline: ConsumerOutline,
  destination: Destination,
  { source, type = handledTypes(outline) }: { readonly [Key in keyof Selection]?: Selection[Key] | undefined } = {},
): (Selection & { readonly to: readonly Destination[] })[] {
  const route = { ...omitUndefined({ source, type }), to: [destination] }
  if (type === undefined || outline.decodeFirst) return [route]
  const routed = [type].flat()
  const ignored = [...new Set(outline.ignore)].filter((one) => !routed.includes(one)).sort()
  return ignored.length === 0 ? [route] : [route, { ...omitUndefined({ source }), type: ignored, to: [] }]
}

/** Why no time limit holds on Lambda Managed Instances. */
export const ON_MANAGED_INSTANCES =
  "Neither the function's timeout nor timeoutSeconds can end a handler that ignores ctx.signal. It may still run beside its retry, and only its commit is refused."
