import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient, NumberValue, TransactWriteCommand } from '@aws-sdk/lib-dynamodb'
import { unmarshall } from '@aws-sdk/util-dynamodb'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { unmarshalNative } from '../../../src/aws/marshal.ts'
import { systemClock } from '../../../src/base/clock.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createSession } from '../../../src/transaction/dynamo-session.ts'
import type { DocumentWrite } from '../../../src/transaction/item-forms.ts'
import { runs } from '../runs.ts'

class Money {
  readonly amount = 1
  readonly currency = undefined
}

const bytes = fc.uint8Array({ maxLength: 3 })
const number = fc.oneof(fc.integer(), fc.double(), fc.constantFrom(2 ** 53, -(2 ** 60), 1e21, -0))
const set = (member: fc.Arbitrary<unknown>) => fc.array(member, { maxLength: 3 }).map((members) => new Set(members))

const { value } = fc.letrec((tie) => {
  const map = fc.dictionary(fc.string({ maxLength: 3 }), tie('value'), { maxKeys: 4 })
  return {
    value: fc.oneof(
      { maxDepth: 3, withCrossShrink: true },
      fc.oneof(
        fc.string({ maxLength: 3 }),
        number,
        fc.bigInt(),
        fc.boolean(),
        bytes,
        bytes.map((view) => Buffer.from(view)),
        fc.constantFrom(null, undefined, new Money(), new Date(0), () => 1, Symbol.iterator, NumberValue.from('1.50')),
        fc.constantFrom(Object('text'), Object(7), Object(true)),
      ),
      fc.oneof(
        set(fc.string({ maxLength: 3 })),
        set(number),
        set(fc.bigInt()),
        set(bytes),
        set(fc.constantFrom(undefined, NumberValue.from('12345678901234567890'))),
      ),
      fc.array(tie('value'), { maxLength: 3 }),
      map,
      map.map((members) => new Map(Object.entries(members))),
    ),
  }
})

const translateConfig = fc.record(
  {
    marshallOptions: fc.record(
      {
        convertEmptyValues: fc.boolean(),
        removeUndefinedValues: fc.boolean(),
        convertClassInstanceToMap: fc.boolean(),
        allowImpreciseNumbers: fc.boolean(),
      },
      { requiredKeys: [] },
    ),
    unmarshallOptions: fc.record({ wrapNumbers: fc.constantFrom(false, true, String) }, { requiredKeys: [] }),
  },
  { requiredKeys: [] },
)

function recordingClient() {
  let sent: unknown
  const client = new DynamoDBClient({
    region: 'eu-west-1',
    credentials: { accessKeyId: 'test', secretAccessKey: 'test' },
    maxAttempts: 1,
    requestHandler: {
      handle: async ({ body }: { readonly body: Uint8Array }) => {
        sent = JSON.parse(new TextDecoder().decode(body))
        throw Object.assign(new Error('Not sent'), { name: 'ValidationException' })
      },
    },
  })
  /** Returns the HTTP request body that `send` produces, or undefined if marshalling throws. */
  const bodyOf = async (send: () => Promise<unknown>) => {
    sent = undefined
    await expect((async () => send())()).rejects.toThrow()
    return sent
  }
  return { client, bodyOf }
}

it('the outbox marshals and unmarshals values exactly like DynamoDBDocumentClient', async () => {
  const { client, bodyOf } = recordingClient()
  await fc.assert(
    fc.asyncProperty(value, translateConfig, async (any, translate) => {
      const documentClient = DynamoDBDocumentClient.from(client, translate)
      const write = { Put: { TableName: 't', Item: { id: '1', any }, ExpressionAttributeValues: { ':any': any } } }
      const request = { TransactItems: [write], ClientRequestToken: 'token' }
      const theirs = await bodyOf(() => documentClient.send(new TransactWriteCommand(request)))
      const session = createSession({ kind: 'documentClient', client: documentClient })
      const ours = async () => session.send({ ...request, TransactItems: [session.toAttributes(write)] })
      expect(await bodyOf(ours)).toEqual(theirs)
      // Skips unmarshalling if imprecise numbers are allowed. The SDK cannot parse `1e+21`, which real DynamoDB would
      // return as plain digits.
      if (theirs === undefined || translate.marshallOptions?.allowImpreciseNumbers) return

      const { Item = {} } = session.toAttributes(write).Put ?? {}
      const { unmarshallOptions } = translate
      const expected = unmarshall(Item, { ...unmarshallOptions, convertWithoutMapWrapper: false })
      expect(plain(unmarshalNative(Item, unmarshallOptions))).toEqual(plain(expected))
    }),
    runs(1000),
  )
})

const unset = fc.constant(undefined)
const orUnset = (...choices: readonly unknown[]) => fc.constantFrom(undefined, ...choices)

/** One action, in which each optional property is missing, undefined or set. */
const anyWrite = fc
  .tuple(
    fc.constantFrom<readonly [string, object]>(
      ['Put', { Item: { id: '1', note: undefined } }],
      ['Update', { Key: { id: '1', sk: undefined }, UpdateExpression: 'REMOVE note' }],
      ['Delete', { Key: { id: '1' } }],
      ['ConditionCheck', { Key: { id: '1' } }],
    ),
    fc.record(
      {
        Item: unset,
        Key: unset,
        ConditionExpression: orUnset('#a = :a'),
        ExpressionAttributeNames: orUnset({}, { '#a': 'a' }, { '#a': 'a', '#b': undefined }),
        ExpressionAttributeValues: orUnset({}, { ':a': 1 }, { ':a': undefined }, { ':a': null, ':b': undefined }),
        ReturnValuesOnConditionCheckFailure: orUnset('ALL_OLD'),
      },
      { requiredKeys: [] },
    ),
    fc.record({ Put: unset, Update: unset, Delete: unset, ConditionCheck: unset }, { requiredKeys: [] }),
  )
  .map(
    ([[name, required], optional, others]): DocumentWrite => ({
      ...others,
      [name]: { TableName: 'orders', ...optional, ...required },
    }),
  )

it('transact sends the same request as DynamoDBDocumentClient, whichever properties are undefined', async () => {
  const { client, bodyOf } = recordingClient()
  const clock = { ...systemClock, id: () => 'token' }
  await fc.assert(
    fc.asyncProperty(anyWrite, translateConfig, async (write, translate) => {
      const documentClient = DynamoDBDocumentClient.from(client, translate)
      const command = new TransactWriteCommand({ TransactItems: [write as never], ClientRequestToken: 'token' })
      const theirs = await bodyOf(() => documentClient.send(command))
      expect(theirs).toBeDefined()
      const outbox = createOutbox({ documentClient, tableName: 'outbox', clock })
      expect(await bodyOf(() => outbox.transact({ writes: [write] }))).toEqual(theirs)
    }),
    runs(1000),
  )
})

it.each([undefined, null])('transact omits ExpressionAttributeValues that are %s', async (values) => {
  const { client, bodyOf } = recordingClient()
  const outbox = createOutbox({ documentClient: DynamoDBDocumentClient.from(client), tableName: 'outbox' })
  const Update = { TableName: 'orders', Key: { id: '1' }, UpdateExpression: 'REMOVE note' }
  const writes = [{ Put: undefined, Update: { ...Update, ExpressionAttributeValues: values as undefined } }]
  expect(await bodyOf(() => outbox.transact({ writes }))).toHaveProperty('TransactItems', [
    { Update: { ...Update, Key: { id: { S: '1' } } } },
  ])
})

/** Converts an item to plain JSON for comparison, with sets and bigints as tagged objects. */
function plain(item: unknown): unknown {
  const text = JSON.stringify(item, (_, part) => {
    if (part instanceof Set) return { set: [...part] }
    return typeof part === 'bigint' ? { bigint: String(part) } : part
  })
  return JSON.parse(text)
}
