import { OutboxError } from '../base/errors.ts'
import { type Logger, safeInstruments } from '../base/telemetry.ts'
import { adviceOf, schemaOf, validateData } from './define-event.ts'
import type { NewEvent } from './event.ts'
import { type Conversion, hideNames, jsonText } from './json.ts'

/** A copy whose data is JSON already keeps its conversions under this symbol. */
const CONVERTED = Symbol('converted')

/** The data of a new event as JSON text, and the instances of classes that were in it. */
export type DataText = { readonly dataText: string; readonly converted: readonly Conversion[] }

/** Throws `INVALID_EVENT` as {@link jsonText} does. `path`: where the event is in its call. */
export function convertData(event: NewEvent, data: unknown, path: string): DataText {
  const found: Conversion[] = []
  const dataText = jsonText(data, `${path}.data`, found)
  const converted = found.map((one) => ({ ...one, path: one.path.slice(`${path}.`.length) }))
  return { dataText, converted: Reflect.get(event, CONVERTED) ?? converted }
}

/** The members for a copy of an event, with its data as JSON reads it now. */
export function copyData(event: NewEvent, data: unknown): Pick<NewEvent, 'data'> {
  const { dataText, converted } = convertData(event, data, 'event')
  return { data: JSON.parse(dataText), ...(converted.length > 0 && { [CONVERTED]: converted }) }
}

const LOST =
  'data has an instance of a class whose private fields and getters are not stored; give the class a toJSON method'

/** What each logger has been told. Outboxes without a logger of their own share one. */
const warned = new WeakMap<Logger, Set<string>>()
const MAX_PATHS = 10

/**
 * Checks the JSON value, as the handler will get it. Throws `INVALID_EVENT` if it does not fit the schema. If more or
 * less is stored than the writer expects, it warns once for each type.
 */
export type DataCheck = () => Promise<void>

/** Reads the event now, because the caller may change it later. Undefined if there is nothing to check. */
export function prepareCheck(
  event: NewEvent,
  { dataText, converted }: DataText,
  path: string,
  logger: Logger,
): DataCheck | undefined {
  const { type } = event
  const [schema, advice] = [schemaOf(event), adviceOf(event)]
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
      const cause = advice?.explainMismatch(validation.paths, converted) ?? ''
      const message = `${where} does not fit the schema of its type.${others}${cause} For the reasons, see error.issues.`
      throw new OutboxError('INVALID_EVENT', message, { details: { path: where }, issues: validation.issues })
    }
    const lossy = converted.filter(({ kind }) => kind === 'lossy')
    const paths = lossy.map((one) => hideNames(one.path))
    warn(LOST, paths, { classes: [...new Set(lossy.map(({ className }) => className))] })
    if (schema && validation && advice && isNew(advice.ignoredWarning))
      warn(advice.ignoredWarning, await advice.findIgnored(schema, dataText, validation.value))
  }
}
