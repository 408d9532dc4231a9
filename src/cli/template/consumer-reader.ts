/* The child program that finds the consumers in a user's file. It runs under that file's loader, so it imports little. */
import { inspect } from 'node:util'
import type { ConsumerDeclaration } from '../../deployment/declaration.ts'
import { usesDefaultClient } from '../../deployment/default-ledger.ts'

export type ReadRequest = {
  /** The `Symbol.for` key of the global mark that `createConsumer` sets. */
  readonly consumerMark: string
  /** How to invoke the file's `handler` if it exports no options. Without this, it is never invoked. */
  readonly call: { readonly context: object; readonly reportKey: string } | undefined
}

export type ReadAnswer = {
  readonly declarations?: readonly ConsumerDeclaration[]
  readonly hasOwnLoop?: true
  /** How many functions the file exports, if it creates a consumer. */
  readonly functions?: number
  readonly error?: string
  /** Whether the file has loaded, and the error is that of its handler. */
  readonly wasCalled?: true
}

type Exports = { readonly default?: unknown; readonly handler?: unknown }

const MAX_CAUSE_DEPTH = 5

export function run(request: ReadRequest, importFile: () => Promise<Exports>): Promise<ReadAnswer> {
  return importFile()
    .then((module) => readExports(module, request))
    .catch((error: unknown) => ({ error: describe(error) }))
}

async function readExports(module: Exports, { consumerMark, call }: ReadRequest): Promise<ReadAnswer> {
  // CommonJS has its exports in `default`.
  const exported = [...new Set([...Object.values(module), ...Object.values(Object(module.default))])]
  const options = exported.filter((one) => typeof one === 'object' && Array.isArray(Object(one).handlers))
  const handler: unknown = module.handler ?? Object(module.default).handler

  // Without the mark, this may be the handler of an API or a schedule, which would do its work if it were called.
  const createsConsumer = Reflect.get(globalThis, Symbol.for(consumerMark)) === true
  const functions = createsConsumer ? exported.filter((one) => typeof one === 'function').length : 0
  if (call === undefined || !createsConsumer || options.length > 0 || typeof handler !== 'function')
    return { functions, declarations: options.map(declarationOf) }

  // As under `dev`, a consumer reports its outline when it is invoked without messages.
  const report = Promise.withResolvers<unknown>()
  const context = {
    ...call.context,
    getRemainingTimeInMillis: () => 30_000,
    [Symbol.for(call.reportKey)]: report.resolve,
  }
  try {
    const { outline } = Object(await Promise.race([report.promise, handler({ Records: [] }, context, () => {})]))
    return outline ? { functions, declarations: [declarationOf(outline)] } : { functions, hasOwnLoop: true }
  } catch (error) {
    return { error: describe(error), wasCalled: true }
  }
}

/** Copies what the parent needs and validates. Throws if that cannot travel as JSON. */
function declarationOf(options: unknown): ConsumerDeclaration {
  const { name, handlers, ignore, decodeFirst, ledger, outbox } = Object(options)
  const ownParts = { ledger: usesDefaultClient(ledger) ? undefined : ledger && {}, outbox: outbox && {} }
  return JSON.parse(JSON.stringify({ name, ignore, decodeFirst, ...ownParts, handlers: handlers.map(settingsOf) }))
}

function settingsOf(handler: unknown): object {
  const { name, types, timeoutSeconds, emits, replayable, onDeadLetter, rateLimit } = Object(handler)
  return { name, types, timeoutSeconds, emits, replayable, onDeadLetter, rateLimit }
}

function describe(error: unknown, depth = 0): string {
  const inner: unknown[] = error instanceof AggregateError ? error.errors : []
  const causes: unknown[] = depth < MAX_CAUSE_DEPTH ? [Object(error).cause ?? [], inner].flat() : []
  return [messageOf(error), ...causes.map((cause) => describe(cause, depth + 1))].join('\nCaused by: ')
}

function messageOf(error: unknown): string {
  if (typeof error === 'string') return error
  return Object(error).message || (error instanceof Error ? error.name : inspect(error))
}
