/**
 * Parses the payload as JSON. An integer that is too large for a JavaScript number becomes a string, so that it is not
 * rounded. A handler receives such an integer as a string too. Throws for a number that would become `null` or 0.
 */
export function parseData(text: string): unknown {
  const exact = (_: string, value: unknown, { source = '' } = {}): unknown => {
    if (/^-?\d+$/.test(source)) return Number.isSafeInteger(value) ? value : source
    if (typeof value === 'number' && (!Number.isFinite(value) || (value === 0 && /^[^e]*[1-9]/i.test(source))))
      throw new RangeError(`The number ${source} is out of range for JavaScript. Put it in quotes.`)
    return value
  }

  try {
    return JSON.parse(text.trim() || '{}', exact)
  } catch (error) {
    throw error instanceof SyntaxError ? new Error(`The data is not JSON. ${error.message}`) : error
  }
}
