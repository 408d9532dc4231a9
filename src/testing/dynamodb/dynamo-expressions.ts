import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import { unsupported, validationError } from './dynamo-errors.ts'
import { type Condition, createParser, type Parser, type Scope, type Update } from './dynamo-parser.ts'
import { type DynamoItem, normalizeValue } from './dynamo-values.ts'
import { RESERVED_WORDS } from './reserved-words.ts'

/** What the placeholders in a request stand for: `#name` and `:value` in expressions, and `?` in PartiQL. */
export type Bindings = {
  readonly ExpressionAttributeNames?: Readonly<Record<string, string>> | undefined
  readonly ExpressionAttributeValues?: DynamoItem | undefined
  readonly Parameters?: readonly AttributeValue[] | undefined
}

const MAX_EXPRESSION_BYTES = 4096
const LITERALS: DynamoItem = { NULL: { NULL: true }, TRUE: { BOOL: true }, FALSE: { BOOL: false } }

/**
 * Creates the parsers for the expressions of one DynamoDB request. Call `end` last: like DynamoDB, it throws if an
 * expression attribute name or value was never used.
 */
export function createExpressions(bindings: Bindings) {
  const { ExpressionAttributeNames: names = {}, ExpressionAttributeValues: values = {}, Parameters = [] } = bindings
  for (const name of ['ExpressionAttributeNames', 'ExpressionAttributeValues'] as const)
    if (bindings[name] && Object.keys(bindings[name]).length === 0) throw validationError(`${name} must not be empty`)

  // PartiQL statements omit the check against `RESERVED_WORDS`, because PartiQL has a different list of reserved words.
  const isStatement = 'Parameters' in bindings
  const left = new Set([...Object.keys(names), ...Object.keys(values)])
  let parameters = 0

  const bound = <Bound>(from: Readonly<Record<string, Bound>>, token: string): Bound => {
    const found = from[token]
    if (found === undefined) throw validationError(`Invalid expression: ${token} is not defined`)
    left.delete(token)
    return found
  }

  const scope: Scope = {
    isStatement,
    nameOf: (token) => {
      if (/^#\w+$/.test(token)) return bound(names, token)
      if (!isStatement && RESERVED_WORDS.has(token.toUpperCase()))
        throw validationError(`Invalid expression: Attribute name is a reserved keyword; reserved keyword: ${token}`)
      if (/^[A-Za-z]\w*$/.test(token)) return token
      if (isStatement && /^".+"$/.test(token)) return token.slice(1, -1)
      return unsupported(`"${token}" is not a name`)
    },
    boundTo: (token) => {
      if (token === '?')
        return normalizeValue(Parameters[parameters++] ?? unsupported('a value in Parameters is missing'))
      if (isStatement) return LITERALS[token.toUpperCase()]
      return token.startsWith(':') ? normalizeValue(bound(values, token)) : undefined
    },
  }

  const parse = (text: string): Parser => {
    if (!isStatement && Buffer.byteLength(text) > MAX_EXPRESSION_BYTES)
      throw validationError('Expression size has exceeded the maximum allowed size')
    return createParser(text, scope)
  }

  return {
    parse,
    /** `checkName` is called with each attribute that the condition names. */
    condition: (text: string | undefined, checkName?: (name: string) => void): Condition => {
      if (text === undefined) return () => true
      const parser = parse(text)
      const condition = parser.condition()
      parser.end()
      for (const name of parser.names) checkName?.(name)
      return condition
    },
    update: (text: string): Update => {
      const parser = parse(text)
      const update = parser.update()
      parser.end()
      return update
    },
    /** Returns the names of the wanted attributes, or undefined for all. */
    projection: (text: string | undefined): ReadonlySet<string> | undefined => {
      if (text === undefined) return undefined
      const parser = parse(text)
      const wanted = parser.list(parser.name)
      parser.end()
      if (parser.names.size < wanted.length)
        throw validationError(`Two document paths overlap with each other: ${text}`)
      return parser.names
    },
    end: (): void => {
      if (parameters < Parameters.length) unsupported('a value in Parameters is unused')
      if (left.size > 0) throw validationError(`Names or values are unused in expressions: ${[...left].join(', ')}`)
    },
  }
}

export type Expressions = ReturnType<typeof createExpressions>
