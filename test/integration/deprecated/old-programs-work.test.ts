import { expect, it } from 'vitest'
import { withCurrentAddresses } from '../../../src/deprecated/route-settings.ts'
import { createOutbox, decodeBody } from '../../../src/index.ts'
import { checkOutboxTable, upgradeAdvice } from '../../../src/ops/doctor/check-tables.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'

/** Backward compatibility tests that do not need an older release installed. `npm run test:upgrade` runs the others. */

const events = [1, 2].map((data) => ({ source: 'shop', type: 't', group: 'g', data }))

function startPulling() {
  const clock = createManualClock()
  const { client, table } = createFakeDynamo({ clock })
  const outbox = createOutbox({ client, tableName: 'outbox', delivery: 'pull', clock })
  return { clock, client, rows: table('outbox'), outbox, puller: outbox.pull({ source: 'shop', workerId: 'w' }) }
}

it("the deprecated `pull` API withholds a group's second event until the first appears in the GSI", async () => {
  const { clock, rows, outbox, puller } = startPulling()
  await outbox.transact({ events })
  const [first = {}] = rows.items()
  rows.delete(first['pk']?.S ?? '', first['sk']?.S)
  rows.put(first, 1000)
  expect(await puller.claim()).toEqual([])
  await clock.advance(1000)
  expect(await puller.claim({ limit: 2 })).toMatchObject([{ event: { data: 1 } }])
})

it('the deprecated `pull` API still returns and acknowledges events if the SDK sends each request twice', async () => {
  const { client, outbox, puller } = startPulling()
  await outbox.transact({ events })
  client.middlewareStack.add((next) => (request) => next(request).then(() => next(request)), { step: 'initialize' })
  for (const data of [1, 2]) {
    const [claimed] = await puller.claim()
    expect(claimed).toMatchObject({ claims: 1, event: { data } })
    expect(claimed && (await puller.acknowledge(claimed))).toBe(true)
  }
})

it('a custom header named `life` is not decoded as the legacy internal field `life`', () => {
  const body = { specversion: '1.0', id: 'a'.repeat(64), source: 'shop', subject: 'k', type: 't', life: '5' }
  const decoded = decodeBody(JSON.stringify(body))
  expect(decoded.ok && [decoded.event.headers, decoded.event.life, decoded.own]).toEqual([
    { life: '5' },
    undefined,
    false,
  ])
})

it('`doctor` accepts an outbox table from an older release, whose GSI does not project `id`', () => {
  const table = (...includes: string[]) => ({
    name: 'outbox',
    keys: ['pk:S', 'sk:S'],
    timeToLive: 'expires',
    streamArn: 'arn',
    streamView: 'NEW_IMAGE',
    stronglyConsistentReplicas: false,
    indexes: [{ name: 'pending', keys: ['shard:S', 'due:N'], includes }],
  })
  expect(checkOutboxTable('outbox', table('created', 'type'))).toEqual([])
  expect(upgradeAdvice(table('created', 'type'))).toContain('"dynamodb-outbox:indexWithoutId": true')
  expect(upgradeAdvice(table('id', 'created', 'type'))).toBeUndefined()
})

it('the deprecated route fields `url` and `bus` are mapped to `queueUrl` and `busName`', () => {
  const to = [
    { kind: 'sqs', name: 'a', url: 'u' },
    { kind: 'event-bus', name: 'b', bus: 'b' },
    { kind: 'webhook', name: 'c', url: 'u' },
  ]
  expect(withCurrentAddresses({ to } as never).to).toEqual([
    { kind: 'sqs', name: 'a', queueUrl: 'u' },
    { kind: 'event-bus', name: 'b', busName: 'b' },
    to[2],
  ])
})

it("the test kit's fake SQS queue still accepts a message in the deprecated camelCase format", () => {
  const { queue } = createFakeSqs()
  const message = {
    messageId: 'm',
    body: 'a',
    md5OfBody: '0cc175b9c0f1b6a831c399e269772661',
    attributes: {},
    groupId: 'g',
  }
  queue.accept(message)
  expect(queue.receive(1)).toMatchObject([message])
})
