import { OutboxError } from '../base/errors.ts'
import { type Logger, safeInstruments } from '../base/telemetry.ts'
import { schemaOf, validateData } from './define-event.ts'
import type { NewEvent } from './event.ts'
import { findIgnored } from './ignored-members.ts'
import { type Conversion, hideNames, jsonText } from './json.ts'
import { explainMismatch } from './schema-advice.ts'

/**
 * `copyData` turns class instances in an event's data into plain JSON, which loses their private fields. The copied
 * event keeps a list of those instances under this symbol, so that validation can still warn about the lost fields.
 */
const CONVERTED = Symbol('converted')

/** A new event's data as a JSON string, and a list of the class instances that were converted to produce it. */
export type DataText = { readonly dataText: string; readonly converted: readonly Conversion[] }

/**
 * Serializes an event's data, and lists the class instances in it. Throws `INVALID_EVENT` as {@link jsonText} does.
 * `path` identifies the event in error messages, for example `events[1]`.
 */
export function convertData(event: NewEvent, data: unknown, path: string): DataText {
  const found: Conversion[] = []
  const dataText = jsonText(data, `${path}.data`, found)
  const converted = found.map((one) => ({ ...one, path: one.path.slice(`${path}.`.length) }))
  return { dataText, converted: Reflect.get(event, CONVERTED) ?? converted }
}

/**
 * Takes a snapshot of an event's data through a JSON round trip. Returns the properties to spread into a copy of the
 * event.
 */
export function copyData(event: NewEvent, data: unknown): Pick<NewEvent, 'data'> {
  const { dataText, converted } = convertData(event, data, 'event')
  return { data: JSON.parse(dataText), ...(converted.length > 0 && { [CONVERTED]: converted }) }
}

const IGNORED =
  'data has members that its schema does not name, and they are stored and sent; leave them out, or use a loose schema to allow them'
const LOST =
  'data has an instance of a class whose private fields and getters are not stored; give the class a toJSON method'

/**
 * The warnings that each logger has already received, so that none is repeated. Outboxes that use the default logger
 * share one entry.
 */
const warned = new WeakMap<Logger, Set<string>>()
const MAX_PATHS = 10

/**
 * Validates an event's data after a JSON round trip, as the handler will receive it. Throws `INVALID_EVENT` if the data
 * does not match the schema. Warns once per event type if serialization loses fields, or if the data has fields that
 * the schema strips.
 */
export type DataCheck = () => Promise<void>

/**
 * Returns a function that validates an event's data, or undefined if there is nothing to check. The event's type and
 * schema are captured now, because the caller may mutate the event before the check runs.
 */
export function prepareCheck(
  event: NewEvent,
  { dataText, converted }: DataText,
  path: string,
  logger: Logger,
): DataCheck | undefined {
  const { type } = event
  const schema = schemaOf(event)
  if (schema === undefined && converted.length === 0) return undefined

  const isNew = (message: string): boolean => !warned.get(logger)?.has(`${type} ${message}`)
  const warn = (message: string, paths: readonly string[], fields?: object): void => {
    if (paths.length === 0 || !isNew(message)) return
    warned.set(logger, (warned.get(logger) ?? new Set()).add(`${type} ${message}`))
    safeInstruments({ logger }).logger.warn(message, {
      type,
      paths: [...new Set(paths.slice(0, MAX_PATHS))],
      ...fields,
    })
  }

  return async (): Promise<void> => {
    const validation = schema && (await validateData({ schema }, JSON.parse(dataText)))
    if (validation?.ok === false) {
      const [first = 'data', ...more] = validation.paths
      const where = `${path}.${first}`
      const others = more.length === 0 ? '' : ` The same is true for ${more.join(', ')}.`
      const cause = explainMismatch(validation.paths, converted)
      const message = `${where} does not fit the schema of its type.${others}${cause} For the reasons, see error.issues.`
      throw new OutboxError('INVALID_EVENT', message, { details: { path: where }, issues: validation.issues })
    }

    const lossy = converted.filter(({ kind }) => kind === 'lossy')
    const paths = lossy.map((one) => hideNames(one.path))
    warn(LOST, paths, { classes: [...new Set(lossy.map(({ className }) => className))] })
    if (schema && validation && isNew(IGNORED)) warn(IGNORED, await findIgnored(schema, dataText, validation.value))
  }
}
