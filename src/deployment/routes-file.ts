import { createHash } from 'node:crypto'
import { invalidSetting, isText } from '../base/options.ts'

/*
 * Routes that do not fit into a variable. Their fixed part is a JSON file in a Lambda layer. `OUTBOX_ROUTES` then has only
 * the path of this file and the values of the deployment: `{ "file": "/opt/…", "values": ["shop-Queue-1A2B.fifo"] }`. In
 * the file, a text with such values is `{ "join": ["https://…/", 0] }`.
 */

/** Where Lambda unpacks layers. */
const LAYERS = '/opt/'

export type RoutesFile = {
  /** The name of the file in the layer. It contains a hash, so a variable is never read with the file of other routes. */
  readonly name: string
  readonly text: string
  /** The value of `OUTBOX_ROUTES`. It still contains the placeholders. */
  readonly variable: string
}

/** Splits routes into a file and a variable. `placeholder` has one group, which matches a value of the deployment. */
export function splitRoutes(routes: readonly object[], placeholder: RegExp): RoutesFile {
  const values = new Map<string, number>()
  const numberOf = (value: string): number => values.get(value) ?? values.set(value, values.size).size - 1
  const text = JSON.stringify(routes, (_, member: unknown) => {
    const parts = typeof member === 'string' ? member.split(placeholder) : []
    if (parts.length <= 1) return member
    // `split` puts what the group has matched at the odd positions.
    return { join: parts.map((part, n) => (n % 2 === 1 ? numberOf(part) : part)).filter((part) => part !== '') }
  })
  const name = `outbox-routes-${createHash('sha256').update(text).digest('hex').slice(0, 16)}.json`
  return { name, text, variable: JSON.stringify({ file: LAYERS + name, values: [...values.keys()] }) }
}

export type ReadFile = (path: string) => string

/**
 * Reverses {@link splitRoutes}. A setting without `file` is returned as it is. Throws `INVALID_SETTING` unless it can read
 * all routes: with only some of them, events would be marked as relayed and miss a destination.
 */
export function joinRoutes(variable: string, setting: unknown, readFile: ReadFile | undefined): unknown {
  const { file, values } = (setting ?? {}) as { readonly file?: unknown; readonly values?: unknown }
  if (file === undefined) return setting
  if (!isText(file) || !Array.isArray(values))
    throw invalidSetting(variable, 'must have a `file` and a list of `values`')
  if (readFile === undefined)
    throw invalidSetting(variable, 'names a file in a layer, which only its function can read')
  const textOf = (part: unknown): string => {
    const value: unknown = typeof part === 'number' ? values[part] : part
    if (typeof value !== 'string') throw new RangeError('a value is missing')
    return value
  }
  try {
    return JSON.parse(readFile(file), (_, member) =>
      Array.isArray(member?.join) ? member.join.map(textOf).join('') : member,
    )
  } catch (error) {
    const { code, name } = error as NodeJS.ErrnoException
    throw invalidSetting(
      variable,
      `needs the file ${file}, which is missing or does not fit its values (${code ?? name}). Deploy the variable and the layer with the routes together: \`cdk deploy\` without \`--hotswap\`, which publishes no layer. Events wait in the table until then`,
    )
  }
}
