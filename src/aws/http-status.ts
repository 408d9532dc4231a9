import { propertyOf } from '../base/errors.ts'

/**
 * Returns the HTTP status of an error of the SDK, if there was a response. If the SDK cannot parse the body, as with a
 * 413 in plain text, older versions such as 3.600 throw the parser's error, which has only `$response`.
 */
export function httpStatusOf(error: unknown): number | undefined {
  const status =
    propertyOf(propertyOf(error, '$metadata'), 'httpStatusCode') ??
    propertyOf(propertyOf(error, '$response'), 'statusCode')
  return typeof status === 'number' ? status : undefined
}
