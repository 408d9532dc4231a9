import assert from 'node:assert/strict'
import {
  CreateTableCommand,
  DescribeTableCommand,
  type DynamoDBClient,
  PutItemCommand,
  ScanCommand,
} from '@aws-sdk/client-dynamodb'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { HOUR } from '../../support/durations.ts'
import { isSince, LAST_RELEASE, type Release } from '../../support/project/released.ts'
import { dumped, dumpsSince, IS_DUMPING } from './dump.ts'
import { CONTINUE, createWorld, type Database, type Deployment, type World } from './world.ts'

/** One version has stored data, and another takes over. */
export type Change = {
  readonly from: Release | 'main'
  readonly to: Release | 'main'
  readonly database: Database
  /** Whether `from` keeps running, as in a rolling deployment. Otherwise its data comes from its dump. */
  readonly isRolling: boolean
}

const FAKE = 'the fake DynamoDB'

/**
 * An upgrade from each dump since `first`, and both directions of a rolling deployment, each with its title. The
 * emulator costs several times as much CPU time as the fake, so it only repeats the oldest and the newest dump.
 */
export function changesSince(first: Release): (readonly [string, Change])[] {
  const upgrade = (from: Release, database: Database) =>
    [`the dump of ${from}, on ${database}`, { from, to: 'main', database, isRolling: false }] as const
  const roll = (from: Change['from'], to: Change['to']) =>
    [`data of ${from}, which runs beside ${to}`, { from, to, database: FAKE, isRolling: true }] as const

  const dumps = dumpsSince(first).map((release) => upgrade(release, FAKE))
  if (IS_DUMPING) return dumps
  const onEmulator = [...new Set([first, LAST_RELEASE] as const)].map((one) => upgrade(one, 'a DynamoDB emulator'))
  return [...dumps, ...onEmulator, roll(LAST_RELEASE, 'main'), roll('main', LAST_RELEASE)]
}

/** What the first version does before the change. A dump keeps the result of `play` too, so that must be plain data. */
export type Scene<Left> = {
  /** Its name in the dumps. If you change `play`, delete its line from each dump, and make it again. */
  readonly name: string
  /** The options of the handler `mail`. */
  readonly mail?: object
  readonly play: (world: World & { readonly old: Deployment }) => Promise<Left>
}

/**
 * Returns the world after a scene, with no troubles. `now` is the version that takes over, and `left` the result of the
 * scene. `peer` is the first version if that keeps running, and otherwise `now`.
 */
export async function takeOver<Left>({ from, to, database, isRolling }: Change, { name, mail, play }: Scene<Left>) {
  const options = { ...CONTINUE, ...mail }
  const perform = async () => {
    const world = await createWorld(from)
    // Older releases continue by default, and the first two builds have no such option.
    const old = await world.deploy(from, isSince('0.17.0', from) ? options : mail)
    const left = await play({ ...world, old })
    world.troubles.clear()
    world.consumed.length = 0
    return { world, old, left }
  }

  if (isRolling || from === 'main') {
    const { world, old, left } = await perform()
    return { ...world, now: await world.deploy(to, options), peer: old, left }
  }

  const { left, ...stored } = await dumped(from, name, async () => {
    const { world, left } = await perform()
    return { left, ...(await takeAll(world)) }
  })
  const world = await restore(stored, database)
  const now = await world.deploy(to, options)
  return { ...world, now, peer: now, left: left as Left }
}

/** Reads the tables, and empties the queues. */
async function takeAll({ clock, system, ledgerTable, sqs, runs }: World) {
  const time = clock.now()
  const tables = [await readTable(system.dynamo, system.outboxTable), await readTable(system.dynamo, ledgerTable)]
  // No visibility timeout is longer.
  clock.skip(12 * HOUR)
  return { time, runs, tables, queue: takeMessages(sqs.queue), deadLetters: takeMessages(sqs.deadLetters) }
}

async function readTable(dynamo: DynamoDBClient, TableName: string) {
  const { Table = {} } = await dynamo.send(new DescribeTableCommand({ TableName }))
  const { KeySchema, AttributeDefinitions } = Table
  const GlobalSecondaryIndexes = Table.GlobalSecondaryIndexes?.map(({ IndexName, KeySchema, Projection }) => ({
    IndexName,
    KeySchema,
    Projection,
  }))
  const { Items = [], LastEvaluatedKey } = await dynamo.send(new ScanCommand({ TableName }))
  assert.equal(LastEvaluatedKey, undefined, 'A scene must fit in one page')
  return { definition: { TableName, KeySchema, AttributeDefinitions, GlobalSecondaryIndexes }, items: Items }
}

function takeMessages(queue: LocalQueue) {
  return queue
    .receive(Number.POSITIVE_INFINITY)
    .map(({ body, attributes, groupId, deduplicationId, messageId, sentAt, receiveCount }) => ({
      body,
      attributes,
      groupId,
      deduplicationId,
      messageId,
      sentAt,
      receives: receiveCount - 1,
    }))
}

/** The clock continues at the time of the dump. The tables have no TTL, which an emulator would apply by the real time. */
async function restore(stored: Awaited<ReturnType<typeof takeAll>>, database: Database): Promise<World> {
  const world = await createWorld(undefined, database, stored.time)
  const { dynamo } = world.system
  for (const { definition, items } of stored.tables) {
    await dynamo.send(new CreateTableCommand({ ...definition, BillingMode: 'PAY_PER_REQUEST' }))
    await waitFor(
      async () =>
        (await dynamo.send(new DescribeTableCommand({ TableName: definition.TableName }))).Table?.TableStatus ===
        'ACTIVE',
    )
    for (const Item of items) await dynamo.send(new PutItemCommand({ TableName: definition.TableName, Item }))
  }
  putMessages(world.sqs.queue, stored.queue)
  putMessages(world.sqs.deadLetters, stored.deadLetters)
  world.runs.push(...stored.runs)
  return world
}

/** Each message is visible, and has been received as often as before. So those with the most receives go in first. */
function putMessages(queue: LocalQueue, messages: ReturnType<typeof takeMessages>): void {
  for (let count = Math.max(0, ...messages.map(({ receives }) => receives)); count >= 0; count--) {
    for (const { body, attributes, groupId, deduplicationId, messageId, sentAt } of messages.filter(
      ({ receives }) => receives === count,
    )) {
      const message = {
        MessageBody: body,
        MessageAttributes: attributes,
        MessageGroupId: groupId,
        MessageDeduplicationId: deduplicationId ?? messageId,
      }
      assert(queue.accept(message, { messageId, sentAt }).isNew, 'Two messages have one deduplication id')
    }
    if (count > 0) queue.receive(Number.POSITIVE_INFINITY, 0)
  }
}
