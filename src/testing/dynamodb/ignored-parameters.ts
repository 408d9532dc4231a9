/** The parameters that DynamoDB accepts and the fake does not implement, each with what to use instead. */
const IGNORED: Readonly<Record<string, string>> = {
  AttributesToGet: 'ProjectionExpression',
  AttributeUpdates: 'UpdateExpression',
  Expected: 'ConditionExpression',
  QueryFilter: 'FilterExpression',
  ScanFilter: 'FilterExpression',
  ReturnConsumedCapacity: 'startLocalAws',
  ReturnItemCollectionMetrics: 'startLocalAws',
}

/**
 * Returns a function that warns once of each parameter that the fake ignores. It does not throw, because the request is
 * valid, and a test may not depend on that parameter.
 */
export function createParameterWarnings(): (input: object) => void {
  const warned = new Set<string>()
  const check = (input: object): void => {
    for (const name in input) {
      if (IGNORED[name] === undefined || (Reflect.get(input, name) ?? 'NONE') === 'NONE' || warned.has(name)) continue
      warned.add(name)
      process.emitWarning(`createFakeDynamo does not support ${name}, and ignores it. Use ${IGNORED[name]} instead.`)
    }
  }

  return (input: { readonly RequestItems?: Readonly<Record<string, object>> }) => {
    check(input)
    if (input.RequestItems) Object.values(input.RequestItems).forEach(check)
  }
}
