/**
 * Creates an error in the shape that the AWS SDK throws, with `name` and `$metadata`. `members` are extra properties,
 * such as `CancellationReasons`.
 */
export function dynamoError(name: string, message = name, members: object = {}): Error {
  const httpStatusCode = name === 'InternalServerError' ? 500 : 400
  return Object.assign(new Error(message), { name, $metadata: { httpStatusCode, attempts: 1 }, ...members })
}

export function validationError(message: string): Error {
  return dynamoError('ValidationException', message)
}

const CANNOT_PARSE = 'This fake cannot parse the expression'

/** Throws for syntax that the fake does not understand, and that DynamoDB may accept. */
export function unsupported(what: string): never {
  throw validationError(`${CANNOT_PARSE}: ${what}. It is invalid, or the fake does not support it`)
}

export function isUnsupported({ message }: Error): boolean {
  return message.startsWith(CANNOT_PARSE)
}
