import type { AttributeValue, BatchStatementRequest } from '@aws-sdk/client-dynamodb'

/** One attribute in an INSERT, a SET or a WHERE. */
const EQUATION = /["'](\w+)["'](?: =|:) (\?|NULL)/g

/**
 * What DynamoDB must understand to run a statement: its grammar, and the types of its values. Names and repetitions are
 * left out, as in `UPDATE SET N|S, … REMOVE WHERE S AND …`. Text that this function does not know stays in the shape.
 */
export function shapeOf({ Statement = '', Parameters = [] }: BatchStatementRequest): string {
  const types = Parameters.map((value) => Object.keys(value).join())
  const text = Statement.replace(EQUATION, (_, _name, value) => `<${value === '?' ? types.shift() : value}>`)
    .replace(/\?/g, () => `?${types.shift()}`)
    .replace(/ ?"[^"]*"/g, '')
  return [', ', ' SET ', ' AND ']
    .reduce(
      (shape, separator) => shape.replace(new RegExp(`<\\w+>(${separator}<\\w+>)+`, 'g'), folded(separator)),
      text,
    )
    .replace(/( AND attribute_not_exists\(\))+/g, '$1')
    .replace(/[<>]/g, '')
}

function folded(separator: string): (list: string) => string {
  return (list) => `${[...new Set(list.split(separator))].sort().join('|')}${separator}…`
}

/** What a statement writes. Undefined: it removes the attribute. */
export function changesOf(statement: BatchStatementRequest): ReadonlyMap<string, AttributeValue | undefined> {
  const [changes = ''] = (statement.Statement ?? '').split(' WHERE ')
  const values = [...(statement.Parameters ?? [])]
  return new Map<string, AttributeValue | undefined>([
    ...Array.from(
      changes.matchAll(EQUATION),
      ([, name = '', value]) => [name, value === '?' ? values.shift() : { NULL: true }] as const,
    ),
    ...Array.from(changes.matchAll(/REMOVE "(\w+)"/g), ([, name = '']) => [name, undefined] as const),
  ])
}
