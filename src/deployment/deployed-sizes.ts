/*
 * Estimates the size of strings in a CloudFormation template. Values that are only known at deployment are assumed to
 * have their maximum length.
 */

/** Lambda's size limit for all environment variables of a function, measured as JSON. */
export const MAX_ENVIRONMENT_BYTES = 4096
/** The size limit of an SSM parameter in the standard tier. */
const MAX_PARAMETER_BYTES = 4096

/** The size to assume for a value that is unknown until deployment: that of a queue URL with an 80-character name. */
const ADDRESS_BYTES = 140
/** The maximum size in bytes of these CloudFormation pseudo parameters and attributes. */
const PART_BYTES: Readonly<Record<string, number>> = {
  'AWS::AccountId': 12,
  'AWS::Partition': 16,
  'AWS::Region': 16,
  'AWS::URLSuffix': 24,
  QueueName: 80,
}

type Intrinsic = {
  readonly Ref?: string
  readonly 'Fn::GetAtt'?: readonly [string, string]
  readonly 'Fn::Join'?: readonly [string, readonly unknown[]]
}

/**
 * Estimates the deployed size of a CloudFormation value. `measure` sizes its literal strings, and references are
 * assumed to have their maximum length.
 */
export function estimatedBytes(resolved: unknown, measure: (text: string) => number = Buffer.byteLength): number {
  if (typeof resolved === 'string') return measure(resolved)
  const { Ref, 'Fn::GetAtt': attribute, 'Fn::Join': join } = (resolved ?? {}) as Intrinsic
  if (!Array.isArray(join?.[1])) return PART_BYTES[Ref ?? attribute?.[1] ?? ''] ?? ADDRESS_BYTES
  const [separator, parts] = join
  const between = measure(separator) * Math.max(0, parts.length - 1)
  return parts.reduce((sum: number, part) => sum + estimatedBytes(part, measure), between)
}

/**
 * A correction for each Lambda function name in an SSM parameter, in bytes. `estimatedBytes` assumes that an unknown
 * value is as long as a queue URL, but a function name has at most 64 characters.
 */
const SAVED_BY_FUNCTION = ADDRESS_BYTES - 64
const PARAMETERS = {
  outbox: {
    functions: 2,
    advice:
      'It lists the queues of the outbox. Add new handlers to an existing consumer, send their events to one event bus and filter them with its rules, or create a second outbox.',
  },
  consumer: {
    functions: 1,
    advice:
      'It lists the handlers of the consumer. Put new handlers into a second consumer. For deployed ones, follow "Move a handler to another consumer" in docs/guides/changes.md.',
  },
}

/**
 * Returns an error message with a suggested fix if an SSM parameter would exceed the size limit. Returns undefined if
 * it fits.
 */
export function describeLargeParameter(kind: keyof typeof PARAMETERS, resolved: unknown): string | undefined {
  const { functions, advice } = PARAMETERS[kind]
  const bytes = estimatedBytes(resolved) - functions * SAVED_BY_FUNCTION
  if (bytes <= MAX_PARAMETER_BYTES) return undefined
  return `The SSM parameter of the ${kind} needs about ${bytes} bytes, but SSM allows ${MAX_PARAMETER_BYTES}. ${advice}`
}

const escapedBytes = (text: string): number => Buffer.byteLength(JSON.stringify(text)) - '""'.length

/**
 * Estimates the size of a function's environment variables. Lambda measures them as JSON, so a `"` inside a value is
 * escaped and counts as two bytes.
 */
export function environmentBytes(variables: Readonly<Record<string, unknown>>): number {
  const sizes = Object.entries(variables).map(
    ([name, value]) => `"${name}":"",`.length + estimatedBytes(value, escapedBytes),
  )
  return sizes.reduce((sum, size) => sum + size, '{'.length)
}
