import type { BatchExecuteStatementInput } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { executeStatements, rewriteForDynoxide } from '../../../src/aws/execute-statements.ts'
import { asStatement } from '../../../src/aws/update.ts'
import { guardedStatement } from '../../../src/table/guard.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'

const row = (pk: string) => ({ pk, sk: '-', shard: 'p#00', redrives: 0, redrivesStored: false })
const mark = (pk: string) => guardedStatement('outbox', row(pk), { set: { expires: { N: '1' } }, remove: ['shard'] })
const fire = (pk: string) => guardedStatement('outbox', { pk, sk: '-', shard: 'p#00' }, { set: { due: { N: '1' } } })

/**
 * Creates a fake DynamoDB with three rows. `codeFor` returns the error code for each PartiQL statement that should
 * fail.
 */
function engine(codeFor: (text: string) => string | undefined = () => undefined) {
  const fake = createFakeDynamo({
    failPart: (_action, _part, statement) => {
      const code = codeFor(statement?.Statement ?? '')
      return code === undefined ? undefined : { code }
    },
  })
  for (const pk of ['a', 'b', 'c']) fake.table('outbox').put({ pk: { S: pk }, sk: { S: '-' }, shard: { S: 'p#00' } })
  const run = async (...statements: ReturnType<typeof mark>[]) =>
    (await executeStatements(fake.client, statements)).map((response) => response?.Error?.Code ?? 'applied')
  const sent = () =>
    fake.requests.map(({ input }) =>
      (input as BatchExecuteStatementInput).Statements?.map(({ Statement = '' }) =>
        Statement.includes('IS MISSING') ? 'local' : 'known',
      ).join(),
    )
  return { run, sent }
}

it('a PartiQL UPDATE can be built in both DynamoDB syntax and local emulator syntax', () => {
  const set = { a: { N: '1' }, b: { NULL: true }, c: { S: 'x' } }
  const { Statement = '', Parameters } = asStatement('t', { pk: { S: 'k' } }, { set, remove: ['d'] })
  expect(Statement).toBe('UPDATE "t" SET "a" = ? SET "b" = NULL SET "c" = ? REMOVE "d" WHERE "pk" = ?')
  expect(Parameters).toEqual([{ N: '1' }, { S: 'x' }, { S: 'k' }])
  expect(rewriteForDynoxide(Statement)).toContain(' SET "a" = ?, "b" = NULL, "c" = ? REMOVE "d" ')
  expect(asStatement('t', { pk: { S: 'k' } }, { set }).Statement).toContain(' SET "a" = ?, "b" = NULL, "c" = ? WHERE ')
  expect(mark('a').Statement).toMatch(/ AND attribute_not_exists\("redrives"\)$/)
})

it('executeStatements does not retry a statement whose condition failed', async () => {
  const { run, sent } = engine()
  expect(await run(mark('a'), mark('missing'))).toEqual(['applied', 'ConditionalCheckFailed'])
  expect(sent()).toEqual(['known,known'])
})

it("executeStatements falls back to the local emulator's PartiQL syntax after a ValidationError", async () => {
  const { run, sent } = engine((text) => (text.includes('attribute_not_exists') ? 'ValidationError' : undefined))
  expect(await run(fire('a'), mark('missing'), mark('b'))).toEqual(['applied', 'ConditionalCheckFailed', 'applied'])
  expect(await run(mark('c'))).toEqual(['applied'])
  expect(sent()).toEqual(['known,known,known', 'local,local', 'local'])
})

it.each([
  ['ValidationError', ['known,known', 'local', 'known', 'local']],
  ['AccessDenied', ['known,known', 'known']],
])(
  "executeStatements keeps using DynamoDB's PartiQL syntax if every statement fails with %s",
  async (code, expected) => {
    const { run, sent } = engine(() => code)
    expect([await run(mark('a'), fire('b')), await run(mark('c'))]).toEqual([[code, code], [code]])
    expect(sent()).toEqual(expected)
  },
)

it("executeStatements switches back to DynamoDB's PartiQL syntax if the local emulator's syntax is rejected", async () => {
  let refused = 'attribute_not_exists'
  const { run, sent } = engine((text) => (text.includes(refused) ? 'ValidationError' : undefined))
  await run(mark('a'))
  refused = 'IS MISSING'
  expect([await run(mark('b')), await run(mark('c'))]).toEqual([['applied'], ['applied']])
  expect(sent()).toEqual(['known', 'local', 'local', 'known', 'known'])
})
