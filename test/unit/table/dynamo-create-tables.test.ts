import { DynamoDBClient, type TableDescription } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { createTableInput, OUTBOX_TABLE, tableDifference } from '../../../src/table/definition.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { testClock } from '../../support/clock.ts'
import { awsError } from '../../support/faults/faults.ts'

/** Builds the `DescribeTable` description of a correct outbox table, with `change` applied. */
const described = (change: Partial<TableDescription> = {}): TableDescription => ({
  ...(createTableInput('outbox', OUTBOX_TABLE) as TableDescription),
  TableStatus: 'ACTIVE',
  ...change,
})
const EXPIRING = { TimeToLiveStatus: 'ENABLED', AttributeName: 'expires' }

/**
 * Runs `createTables` against a fake client. `script` lists the successive responses to each command, and the last
 * response repeats.
 */
async function create(script: Readonly<Record<string, readonly unknown[]>>) {
  const sent: string[] = []
  const left = new Map(Object.entries(script).map(([name, answers]) => [name, [...answers]]))
  const send = async (command: object) => {
    const name = command.constructor.name.replace('Command', '')
    sent.push(name)
    const answers = left.get(name) ?? []
    const answer = answers.length > 1 ? answers.shift() : answers[0]
    if (answer instanceof Error) throw answer
    return answer ?? {}
  }
  const client = Object.assign(new DynamoDBClient({ region: 'eu-west-1' }), { send })
  const clock = testClock()
  const error: unknown = await createTables({ client, outboxTable: 'outbox', clock }).catch((thrown: unknown) => thrown)
  return { sent, sleeps: clock.sleeps, error }
}
const table = (Table: TableDescription) => ({ Table })
const expiry = (TimeToLiveDescription: object) => ({ TimeToLiveDescription })

describe('createTables', () => {
  it('fails immediately if CreateTable or DescribeTable is denied', async () => {
    const denied = awsError('AccessDeniedException')
    expect(await create({ CreateTable: [denied] })).toMatchObject({ sent: ['CreateTable'], error: denied })
    const undescribed = await create({ DescribeTable: [denied] })
    expect(undescribed).toMatchObject({ sent: ['CreateTable', 'DescribeTable'], error: denied })
  })

  it('throws UNAVAILABLE if the table is not ready within two minutes', async () => {
    const { sleeps, error } = await create({ DescribeTable: [table(described({ TableStatus: 'CREATING' }))] })
    expect(error).toMatchObject({
      code: 'UNAVAILABLE',
      message: 'The table outbox was not ready within two minutes. Check its status, then try again.',
    })
    expect(sleeps).toHaveLength(119)
    expect((error as Error).cause).toBeUndefined()

    const missing = awsError('ResourceNotFoundException')
    const creating = table(described({ TableStatus: 'CREATING' }))
    expect((await create({ DescribeTable: [missing, creating] })).error).toMatchObject({ cause: missing })
  })

  it.each(['ResourceNotFoundException', 'ResourceInUseException', 'ValidationException', 'LimitExceededException'])(
    'retries up to eight times after the transient error %s',
    async (name) => {
      const passing = await create({
        DescribeTable: [table(described())],
        DescribeTimeToLive: [awsError(name), awsError(name), expiry(EXPIRING)],
      })
      expect(passing).toMatchObject({ error: undefined, sleeps: [100, 200] })
      const lasting = await create({ DescribeTable: [awsError(name)] })
      expect(lasting.error).toMatchObject({ name })
      expect(lasting.sent.filter((sent) => sent === 'DescribeTable')).toHaveLength(9)
    },
  )

  it('ensures that TTL is enabled on the `expires` attribute', async () => {
    const withExpiry = (answer: object) =>
      create({ DescribeTable: [table(described({ TableStatus: 'UPDATING' }))], DescribeTimeToLive: [answer] })
    for (const off of [{}, expiry({}), expiry({ TimeToLiveStatus: 'DISABLED' })])
      expect((await withExpiry(off)).sent.at(-1)).toBe('UpdateTimeToLive')
    for (const TimeToLiveStatus of ['ENABLED', 'ENABLING']) {
      const on = await withExpiry(expiry({ ...EXPIRING, TimeToLiveStatus }))
      expect(on.sent.at(-1)).toEqual('DescribeTimeToLive')
      expect(on.error).toEqual(undefined)
      expect((await withExpiry(expiry({ TimeToLiveStatus, AttributeName: 'ttl' }))).error).toMatchObject({
        code: 'INVALID_SETTING',
        message: expect.stringContaining('table outbox exists, but its TTL attribute is not expires.'),
      })
    }
  })
})

describe('tableDifference', () => {
  const keys = (...names: readonly string[]) =>
    names.map((AttributeName) => ({ AttributeName, KeyType: 'HASH' as const }))

  it.each<[string, Partial<TableDescription>, string | undefined]>([
    [
      'accepts a stream of NEW_AND_OLD_IMAGES',
      { StreamSpecification: { StreamEnabled: true, StreamViewType: 'NEW_AND_OLD_IMAGES' } },
      undefined,
    ],
    ['reports an empty key schema', { KeySchema: [] }, 'the keys pk and sk'],
    ['reports a missing sort key', { KeySchema: keys('pk') }, 'the keys pk and sk'],
    ['reports a sort key with the wrong name', { KeySchema: keys('pk', 'other') }, 'the keys pk and sk'],
    ['reports swapped partition and sort keys', { KeySchema: keys('sk', 'pk') }, 'the keys pk and sk'],
    ['reports an extra key attribute', { KeySchema: keys('pk', 'sk', 'more') }, 'the keys pk and sk'],
    [
      'reports a GSI with the wrong name',
      { GlobalSecondaryIndexes: [{ IndexName: 'other', KeySchema: keys('shard', 'due') }] },
      'the index pending',
    ],
    [
      'reports a GSI with the wrong sort key',
      { GlobalSecondaryIndexes: [{ IndexName: 'pending', KeySchema: keys('shard', 'id') }] },
      'the index pending',
    ],
    [
      'reports a disabled stream',
      { StreamSpecification: { StreamEnabled: false, StreamViewType: 'NEW_IMAGE' } },
      'a stream of NEW_IMAGE',
    ],
    [
      'reports a KEYS_ONLY stream',
      { StreamSpecification: { StreamEnabled: true, StreamViewType: 'KEYS_ONLY' } },
      'a stream of NEW_IMAGE',
    ],
  ])('%s', (_, change, difference) => {
    expect(tableDifference(described(change), OUTBOX_TABLE)).toBe(difference)
  })
})
