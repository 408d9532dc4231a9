import { OutboxError } from './errors.ts'

/**
 * Returns the `Records` of a Lambda event. Throws `INVALID_USE` if they are missing, as in a test event or an event
 * from another service.
 */
export function checkRecords<Record>(source: 'SQS' | 'DynamoDB', records: readonly Record[]): readonly Record[] {
  if (Array.isArray(records)) return records
  throw wrongInvoker(source)
}

export function wrongInvoker(source: 'SQS' | 'DynamoDB'): OutboxError {
  const message = `This function needs an event of ${source} with Records, but got something else. Check what invokes it.`
  return new OutboxError('INVALID_USE', message)
}
