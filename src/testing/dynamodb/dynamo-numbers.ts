import { validationError } from './dynamo-errors.ts'

const MAX_DIGITS = 38
const MIN_EXPONENT = -130
const MAX_EXPONENT = 125
const PLAIN_INTEGER = /^(0|-?[1-9]\d{0,37})$/
const DECIMAL = /^(?:\+|(-))?(?=\.?\d)(\d*)\.?(\d*)(?:e([+-]?\d+))?$/i

/**
 * Returns a number as DynamoDB spells it: without an exponent, a plus sign or needless zeros. Throws a
 * `ValidationException` if DynamoDB cannot store it.
 */
export function normalizeNumber(text: string): string {
  if (PLAIN_INTEGER.test(text)) return text

  const match = DECIMAL.exec(text)
  if (match === null) throw validationError('The parameter cannot be converted to a numeric value')
  const [, sign = '', whole = '', fraction = '', exponent = '0'] = match
  const unpadded = (whole + fraction).replace(/^0+/, '')
  const digits = unpadded.replace(/0+$/, '')
  if (digits === '') return '0'

  const beforePoint = unpadded.length - fraction.length + Number(exponent)
  if (digits.length > MAX_DIGITS)
    throw validationError(`Attempting to store more than ${MAX_DIGITS} significant digits in a Number`)
  if (beforePoint - 1 > MAX_EXPONENT)
    throw validationError('Number overflow. Its magnitude is above the supported range')
  if (beforePoint - 1 < MIN_EXPONENT)
    throw validationError('Number underflow. Its magnitude is below the supported range')

  if (beforePoint <= 0) return `${sign}0.${'0'.repeat(-beforePoint)}${digits}`
  if (beforePoint >= digits.length) return sign + digits.padEnd(beforePoint, '0')
  return `${sign}${digits.slice(0, beforePoint)}.${digits.slice(beforePoint)}`
}
