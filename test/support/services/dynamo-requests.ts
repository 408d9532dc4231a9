import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import * as fc from 'fast-check'

/** Generators of items and expressions. They draw from few values, so that conditions often hold, and sets overlap. */

const text = fc.constantFrom('', 'a', 'ab', 'b', '1', 'é', '～', '😀')
// Sums of these are exact in JavaScript too.
const number = fc.constantFrom('0', '1', '2', '-1', '10', '1.0', '01', '1e1', '0.50', '-2.25', '25E-2')
const bytes = fc.constantFrom([], [1], [1, 2], [2], [10], [200]).map((all) => new Uint8Array(all))
const setOf = <Member>(member: fc.Arbitrary<Member>) =>
  fc.uniqueArray(member, { minLength: 1, maxLength: 3, selector: String })

export const SCALARS = { S: text.map((S) => ({ S })), N: number.map((N) => ({ N })), B: bytes.map((B) => ({ B })) }
const FLAT = {
  ...SCALARS,
  SS: setOf(text).map((SS) => ({ SS })),
  // When it changes a set, the engine takes `1` and `1.0` for two numbers.
  NS: setOf(number.map((spelled) => String(Number(spelled)))).map((NS) => ({ NS })),
  BS: setOf(bytes).map((BS) => ({ BS })),
  BOOL: fc.boolean().map((BOOL) => ({ BOOL })),
  NULL: fc.constant({ NULL: true }),
}
const flat = fc.oneof(...Object.values(FLAT))
const VALUES = {
  ...FLAT,
  L: fc.array(flat, { maxLength: 3 }).map((L) => ({ L })),
  M: fc.dictionary(fc.constantFrom('x', 'y'), flat, { noNullPrototype: true }).map((M) => ({ M })),
}
type Type = keyof typeof VALUES
const TYPES = Object.keys(VALUES) as Type[]

const mostly = <Value>(usual: fc.Arbitrary<Value>, rare: fc.Arbitrary<Value>) =>
  fc.oneof({ arbitrary: usual, weight: 7 }, rare)
const anyValue: fc.Arbitrary<AttributeValue> = fc.oneof(...Object.values(VALUES))
const invalidValue = fc.constantFrom<AttributeValue[]>({ N: 'NaN' }, { N: '1e126' }, { NS: ['1', '1.0'] }, { BS: [] })
const valueOfType = (type: Type) => mostly<AttributeValue>(VALUES[type], mostly(anyValue, invalidValue))
const nameOfType = (type: Type) =>
  mostly(fc.constant<string>(type), fc.constantFrom(...TYPES, 'bsent')).map((name) => `a${name}`)

/** An item's attributes, one of each type: `aS`, `aN` and so on. */
export const attributes: fc.Arbitrary<object> = fc.record(
  Object.fromEntries(TYPES.map((type) => [`a${type}`, VALUES[type]])),
  { requiredKeys: [], noNullPrototype: true },
)

/** An expression as text, with values where its placeholders will be. */
export type Expression = readonly (string | AttributeValue)[]

export const expression = (texts: TemplateStringsArray, ...parts: fc.Arbitrary<Expression | Expression[number]>[]) =>
  fc.tuple(...parts).map((filled): Expression => texts.flatMap((before, n) => [before, filled[n] ?? []].flat()))

/** Returns the request parameters for these expressions. */
export function parametersOf(expressions: Record<string, Expression | undefined>) {
  const values: [string, AttributeValue][] = []
  const write = (part: Expression[number]) => {
    if (typeof part === 'string') return part
    const placeholder = `:v${values.length}`
    values.push([placeholder, part])
    return placeholder
  }
  const texts = Object.entries(expressions).map(([name, parts]) => [name, parts?.map(write).join('')])
  const ExpressionAttributeValues = values.length === 0 ? undefined : Object.fromEntries(values)
  return { ...Object.fromEntries(texts), ExpressionAttributeValues }
}

const forTypes = <Chosen extends Type>(types: Chosen[], build: (type: Chosen) => fc.Arbitrary<Expression>) =>
  fc.oneof(...types.map(build))
export const ordering = fc.constantFrom('<', '<=', '>', '>=')
const equality = fc.constantFrom('=', '<>')
const anyName = fc.oneof(...TYPES.map(nameOfType))

// Only scalars are ordered here. DynamoDB rejects other values, but the engine does not.
const comparison = fc.oneof(
  forTypes(TYPES, (type) => expression`${nameOfType(type)} ${equality} ${valueOfType(type)}`),
  forTypes(TYPES, (type) => expression`${nameOfType(type)} IN (${valueOfType(type)}, ${valueOfType(type)})`),
  forTypes(['S', 'N', 'B'], (type) => expression`${nameOfType(type)} ${ordering} ${VALUES[type]}`),
  forTypes(['S', 'N', 'B'], (type) => expression`${nameOfType(type)} BETWEEN ${VALUES[type]} AND ${VALUES[type]}`),
  forTypes(['S', 'B'], (type) => expression`begins_with(${nameOfType(type)}, ${valueOfType(type)})`),
  forTypes(['S', 'N', 'B'], (type) => expression`contains(${nameOfType(`${type}S`)}, ${valueOfType(type)})`),
  forTypes(['S', 'B'], (type) => expression`contains(${nameOfType(type)}, ${valueOfType(type)})`),
  expression`contains(${nameOfType('L')}, ${flat})`,
  expression`size(${anyName}) ${fc.oneof(ordering, equality)} ${VALUES.N}`,
  expression`${fc.constantFrom('attribute_exists', 'attribute_not_exists')}(${anyName})`,
  forTypes(TYPES, (type) => expression`attribute_type(${nameOfType(type)}, ${fc.constant({ S: type })})`),
)
const junction = fc.constantFrom('AND', 'OR')

export const condition = fc.oneof(
  { arbitrary: comparison, weight: 4 },
  expression`NOT ${comparison} ${junction} ${comparison}`,
  expression`${comparison} OR ${comparison} AND ${comparison}`,
  expression`(${comparison} ${junction} ${comparison}) ${junction} ${comparison}`,
)

const operandOf = (type: Type) =>
  fc.oneof(nameOfType(type), valueOfType(type), expression`if_not_exists(${nameOfType(type)}, ${valueOfType(type)})`)
const assignment = fc.oneof(
  forTypes(TYPES, (type) => expression`${anyName} = ${operandOf(type)}`),
  expression`${nameOfType('N')} = ${operandOf('N')} ${fc.constantFrom('+', '-')} ${operandOf('N')}`,
  expression`${nameOfType('L')} = list_append(${operandOf('L')}, ${operandOf('L')})`,
)
const clause = fc.oneof(
  expression`SET ${assignment}`,
  expression`SET ${assignment}, ${assignment}`,
  expression`REMOVE ${anyName}`,
  forTypes(['N', 'SS', 'NS', 'BS'], (type) => expression`ADD ${nameOfType(type)} ${valueOfType(type)}`),
  forTypes(['SS', 'NS', 'BS'], (type) => expression`DELETE ${nameOfType(type)} ${valueOfType(type)}`),
)

export const update = mostly(clause, expression`${clause} ${clause}`)
