import { propertyOf } from '../../base/errors.ts'
import { failureSign, isLazy } from '../../base/failure-signs.ts'
import { isError } from '../../base/thrown.ts'
import { UNCONFIRMED } from '../failures/classify-error.ts'

/**
 * Throws if the caller's own `send` has returned a failure. A returned error is thrown as it is, also from `{ error }`
 * or `[error, result]`. For any other failure, the outbox then reads the rows. So if a value only looks like one, a
 * committed call still succeeds.
 */
export function checkSent(result: unknown): void {
  const error = [result, propertyOf(result, 'error')].flat().find(isError)
  if (error !== undefined) throw error

  const failure = describeFailure(result)
  if (failure === undefined) return
  const message = `\`send\` has returned ${failure}. It must await the request, and throw the error of the SDK.`
  throw Object.assign(new Error(message), { name: UNCONFIRMED })
}

function describeFailure(result: unknown): string | undefined {
  if (result === false) return 'false'
  if (isLazy(result)) return 'an Observable or an Effect that nothing runs'
  // ElectroDB reports a canceled transaction in this way.
  const sign = propertyOf(result, 'canceled') === true ? 'canceled' : failureSign(result)
  return sign && `what looks like a failure (${sign})`
}
