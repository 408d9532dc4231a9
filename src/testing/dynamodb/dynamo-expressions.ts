import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import {
  add,
  COMPARISONS,
  type DynamoItem,
  FUNCTIONS,
  fail,
  invalid,
  isEqual,
  orderOf,
  plus,
  refuseInvalidSets,
  TESTS,
  type Value,
  without,
} from './dynamo-values.ts'
import { RESERVED_WORDS } from './reserved-words.ts'

/** What the placeholders in a request stand for: `#name` and `:value` in expressions, and `?` in PartiQL. */
export type Bindings = {
  readonly ExpressionAttributeNames?: Readonly<Record<string, string>> | undefined
  readonly ExpressionAttributeValues?: DynamoItem | undefined
  readonly Parameters?: readonly AttributeValue[] | undefined
}

export type Condition = (item: DynamoItem | undefined) => boolean
export type Update = { readonly names: readonly string[]; readonly apply: (item: DynamoItem) => DynamoItem }
/** A comparison in a condition, such as `name = value`. */
export type Comparison = {
  readonly name: string
  readonly operator: string
  readonly value: AttributeValue
  /** The upper bound of a `BETWEEN`. `value` is the lower bound. */
  readonly high?: AttributeValue | undefined
}

type Operand = { readonly name?: string; readonly value?: AttributeValue; readonly of: (item: DynamoItem) => Value }

/**
 * Creates the parsers for the expressions of one DynamoDB request. Call `end` last: like DynamoDB, it throws if an
 * expression attribute name or value was never used.
 */
export function createExpressions(bindings: Bindings) {
  const { ExpressionAttributeNames: names = {}, ExpressionAttributeValues: values = {}, Parameters = [] } = bindings
  refuseInvalidSets([...Object.values(values), ...Parameters])
  // PartiQL statements skip the check against `RESERVED_WORDS`, because PartiQL has a different list of reserved words.
  const isStatement = 'Parameters' in bindings
  const left = new Set([...Object.keys(names), ...Object.keys(values)])
  let parameters = 0
  const bound = <Bound>(from: Readonly<Record<string, Bound>>, token: string): Bound => {
    const found = from[token]
    if (found === undefined) throw invalid(`Invalid expression: ${token} is not defined`)
    left.delete(token)
    return found
  }
  const scope: Scope = {
    nameOf: (token) => {
      if (token.startsWith('#')) return bound(names, token)
      if (!isStatement && RESERVED_WORDS.has(token.toUpperCase()))
        throw invalid(`Invalid expression: Attribute name is a reserved keyword; reserved keyword: ${token}`)
      if (/^[A-Za-z]\w*$/.test(token)) return token
      if (isStatement && /^".+"$/.test(token)) return token.slice(1, -1)
      throw invalid(`This fake cannot parse the expression: "${token}" is not a name`)
    },
    boundTo: (token) => {
      if (token === '?') return Parameters[parameters++] ?? fail('a value in Parameters is missing')
      if (isStatement && token.toUpperCase() === 'NULL') return { NULL: true }
      return token.startsWith(':') ? bound(values, token) : undefined
    },
  }
  return {
    parse: (text: string) => createParser(text, scope),
    condition: (text: string | undefined): Condition => {
      if (text === undefined) return () => true
      const parser = createParser(text, scope)
      const condition = parser.condition()
      parser.end()
      return condition
    },
    update: (text: string): Update => {
      const parser = createParser(text, scope)
      const update = parser.update()
      parser.end()
      return update
    },
    projection: (text: string | undefined): ((item: DynamoItem) => DynamoItem) => {
      if (text === undefined) return (item) => item
      const wanted = new Set(text.split(',').map((token) => scope.nameOf(token.trim())))
      return (item) => Object.fromEntries(Object.entries(item).filter(([name]) => wanted.has(name)))
    },
    end: (): void => {
      if (left.size > 0) throw invalid(`Names or values are unused in expressions: ${[...left].join(', ')}`)
    },
  }
}

export type Expressions = ReturnType<typeof createExpressions>

type Scope = {
  readonly nameOf: (token: string) => string
  /** Resolves a value placeholder such as `:value` or `?`. Returns undefined if the token is not a value. */
  readonly boundTo: (token: string) => Value
}

/**
 * Creates a parser for a DynamoDB expression or PartiQL statement. It throws on any syntax that this fake does not
 * support.
 */
function createParser(text: string, { nameOf, boundTo }: Scope) {
  const tokens = text.match(/"[^"]*"|'[^']*'|[#:]?\w+|<>|<=|>=|\S/g) ?? []
  const comparisons: Comparison[] = []
  let at = 0
  const skip = (word: string): boolean => {
    const isNext = tokens[at]?.toUpperCase() === word
    if (isNext) at += 1
    return isNext
  }
  const take = (expected?: string): string => {
    const token = tokens[at++] ?? ''
    if (token === '' || (expected !== undefined && token.toUpperCase() !== expected))
      fail(`expected ${expected ?? 'more'}, but found "${token}" in: ${text}`)
    return token
  }
  const list = <Part>(read: () => Part): Part[] => {
    const all = [read()]
    while (skip(',')) all.push(read())
    return all
  }
  const inBrackets = <Part>(read: () => Part): Part => {
    take('(')
    const part = read()
    take(')')
    return part
  }

  const condition = (): Condition => {
    const all = [both()]
    while (skip('OR')) all.push(both())
    return (item) => all.some((one) => one(item))
  }
  const both = (): Condition => {
    const all = [term()]
    while (skip('AND')) all.push(term())
    return (item) => all.every((one) => one(item))
  }
  const term = (): Condition => {
    if (skip('NOT')) {
      const inner = term()
      return (item) => !inner(item)
    }
    if (tokens[at] === '(') return inBrackets(condition)
    const test = TESTS[tokens[at + 1] === '(' ? (tokens[at]?.toLowerCase() ?? '') : '']
    if (test === undefined) return comparison()
    take()
    const [one, other] = inBrackets(() => list(operand))
    return (item = {}) => test(one?.of(item), other?.of(item))
  }
  const comparison = (): Condition => {
    const one = operand()
    if (skip('IS')) {
      const isThere = skip('NOT')
      take('MISSING')
      return (item = {}) => (one.of(item) !== undefined) === isThere
    }
    if (skip('IN')) {
      const all = inBrackets(() => list(operand))
      return (item = {}) => all.some((other) => isEqual(one.of(item), other.of(item)))
    }
    const operator = take().toUpperCase()
    const compare = COMPARISONS[operator]
    const other = operand()
    if (operator === 'BETWEEN') {
      take('AND')
      const high = operand()
      if (one.name && other.value) comparisons.push({ name: one.name, operator, value: other.value, high: high.value })
      return (item = {}) => {
        const value = one.of(item)
        return orderOf(value, other.of(item)) >= 0 && orderOf(value, high.of(item)) <= 0
      }
    }
    if (compare === undefined) return fail(`unknown operator "${operator}" in: ${text}`)
    if (one.name && other.value) comparisons.push({ name: one.name, operator, value: other.value })
    return (item = {}) => compare(one.of(item), other.of(item))
  }
  const operand = (): Operand => {
    const token = take()
    const value = boundTo(token)
    if (value !== undefined) return { value, of: () => value }
    const make = tokens[at] === '(' ? FUNCTIONS[token.toLowerCase()] : undefined
    if (make !== undefined) {
      const [one, other] = inBrackets(() => list(operand))
      return { of: (item) => make(one?.of(item), other?.of(item)) }
    }
    const name = nameOf(token)
    return { name, of: (item) => item[name] }
  }

  /**
   * Parses an update expression. As in DynamoDB, all operands are evaluated against the item as it was before the
   * update.
   */
  const update = (): Update => {
    type Change = { readonly name: string; readonly of: (item: DynamoItem) => Value }
    const changes: Change[] = []
    const set = (): Change => {
      const name = nameOf(take())
      take('=')
      const one = operand()
      const sign = skip('+') ? 1 : skip('-') ? -1 : 0
      const other = sign === 0 ? undefined : operand()
      const value = (item: DynamoItem): AttributeValue => {
        const first = one.of(item) ?? fail('an attribute in an update expression does not exist in the item')
        return other === undefined ? first : plus(first, other.of(item), sign)
      }
      return { name, of: value }
    }
    const joined = (join: (old: Value, given: Value) => Value) => (): Change => {
      const name = nameOf(take())
      const given = operand()
      return { name, of: (item) => join(item[name], given.of(item)) }
    }
    for (;;) {
      if (skip('SET')) changes.push(...list(set))
      else if (skip('REMOVE')) changes.push(...list(() => ({ name: nameOf(take()), of: () => undefined })))
      else if (skip('ADD')) changes.push(...list(joined(add)))
      else if (skip('DELETE')) changes.push(...list(joined(without)))
      else break
    }
    const names = changes.map(({ name }) => name)
    if (names.length === 0 || new Set(names).size < names.length)
      fail(`it changes no attribute, or one attribute twice: ${text}`)
    const apply = (item: DynamoItem): DynamoItem => {
      const changed: Record<string, AttributeValue> = { ...item }
      for (const { name, of } of changes) {
        const value = of(item)
        if (value === undefined) delete changed[name]
        else changed[name] = value
      }
      return changed
    }
    return { names, apply }
  }
  return {
    skip,
    take,
    name: () => nameOf(take()),
    list,
    condition,
    operand,
    update,
    comparisons,
    end: () => void (at < tokens.length && fail(`unexpected "${tokens[at]}" in: ${text}`)),
  }
}
