import type { Conversion } from '../json.ts'

const ADVICE = {
  date: 'a Date, is text. Let the schema take text, as with z.coerce.date() or z.iso.datetime()',
  instance: 'an instance of a class, is plain data. Let the schema take that, and build the instance in a transform',
}

/**
 * Explains the first schema violation that was caused by the conversion to JSON, such as a Date that became a string.
 * Returns an empty string if there is none.
 */
export function explainMismatch(paths: readonly string[], converted: readonly Conversion[]): string {
  const cause = converted.find(({ path }) => paths.includes(path))
  return cause === undefined ? '' : ` Data is checked as JSON, in which ${cause.path}, ${ADVICE[cause.kind]}.`
}
