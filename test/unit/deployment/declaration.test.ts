import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { expect, it } from 'vitest'
import { readDeployedOutboxes } from '../../../src/deployment/deployed-names.ts'
import { environmentBytes } from '../../../src/deployment/deployed-sizes.ts'
import { patternsInRoutes } from '../../../src/deployment/patterns.ts'
import { splitRoutes } from '../../../src/deployment/routes-file.ts'
import { checkSystem } from '../../../src/ops/system.ts'

const NAMES = {
  name: 'shipping',
  ledgerTable: 'ledger',
  queueUrl: 'https://sqs.example/1/shipping',
  deadLetterQueueUrl: 'https://sqs.example/1/dead',
}

it.each([
  ['returns a valid handler list', ['shipping/ship'], { handlers: ['shipping/ship'] }],
  ['accepts a missing handler list', undefined, {}],
  ['ignores a handler list whose names lack the consumer prefix', ['ship'], {}],
  ['ignores a handler list that is not an array', 'shipping/ship', {}],
])("reading a consumer's SSM parameter %s", (_, handlers, read) => {
  const value = JSON.stringify({ kind: 'consumer', handler: 'function', ...NAMES, handlers })
  const [outbox] = readDeployedOutboxes([{ name: '/dynamodb-outbox/Shop/Shipping', value }])
  expect(outbox?.consumers).toStrictEqual([{ ...NAMES, handler: 'function', ...read }])
})

it('checkSystem accepts handler names only in the form consumer/handler', () => {
  const clients = { dynamo: new DynamoDBClient({ region: 'local' }), sqs: new SQSClient({ region: 'local' }) }
  const check = (handlers: string[]) => checkSystem('status', { ...clients, consumers: [{ ...NAMES, handlers }] })
  expect(check(['shipping/ship']).consumers[0]?.handlers).toEqual(['shipping/ship'])
  expect(() => check(['ship'])).toThrow('consumers[0].handlers must be a list of names such as "shipping/ship"')
})

it("the size of a function's environment variables is measured as the byte length of their JSON", () => {
  const variables = { OUTBOX_TABLE: 'outbox', OUTBOX_ROUTES: JSON.stringify([{ type: ['größe\\', 'b'], to: [] }]) }
  expect(environmentBytes(variables)).toBe(Buffer.byteLength(JSON.stringify(variables)))
})

it.each(['parcel.*', '*', 'a.**', 'par*', 'a.#', '#', 'a.>', 'a/+', 'a.%', '^parcel', 'a.{b,c}', 'a.(b|c)', /parcel/])(
  'the event type "%s" in a route is detected as a wildcard pattern',
  (name) => expect(patternsInRoutes([{ type: name as string }])).toHaveLength(1),
)

it.each(['a/+/b', 'a:#', 'parcel%', 'a.v?', 'a.v[1-3]', 'a\\.b', 'a.b|a.c'])(
  'the event type "%s" in a route is detected as a less common kind of wildcard pattern',
  (type) => {
    expect(patternsInRoutes([{ type }])).toHaveLength(1)
  },
)

it.each(['order.placed', 'Object Created', 'ORDER#PLACED', 'c++', 'https://example.org/a?b=%20#c', 'urn:a:b', 'a->b'])(
  'the name "%s" in a route is not mistaken for a wildcard pattern',
  (name) => expect(patternsInRoutes([{ source: name, type: [name] }])).toEqual([]),
)

it("the name of the relay's routes file changes when the routes change", () => {
  const nameOf = (type: string): string => splitRoutes([{ type, to: [{ queueUrl: '<queue>' }] }], /(<\w+>)/).name
  expect(nameOf('order.placed')).toBe(nameOf('order.placed'))
  expect(nameOf('order.placed')).not.toBe(nameOf('order.paid'))
})
