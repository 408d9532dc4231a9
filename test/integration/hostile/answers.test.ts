import { describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import type { Publisher } from '../../../src/destination/destinations.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { testClock } from '../../support/clock.ts'
import { orderedRow, REGION, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { silent } from '../../support/setups/pipeline.ts'
import { SECRET, THROWN, textOf } from './hostile-things.ts'

/**
 * Produces a fake client's response to a command. These tests use it to return malformed responses and throw arbitrary
 * values.
 */

type Answer = (command: { readonly constructor: { readonly name: string } }) => unknown
const clientOf = (answer: Answer): never =>
  ({ send: async (command: never) => answer(command), config: { region: async () => REGION } }) as never
const throws = (make: () => unknown) => () => {
  throw make()
}

const LISTS = ['Successful', 'Failed', 'Entries', 'Responses', 'Items', 'UnprocessedKeys', 'Messages', 'Item', 'Count']
const listsOf = (list: unknown) => Object.fromEntries(LISTS.map((name) => [name, list]))
const NONSENSE: ReadonlyArray<readonly [title: string, answer: () => unknown]> = [
  ...[undefined, null, SECRET, {}, []].map(
    (answer) => [`returns ${answer === SECRET ? 'a string' : JSON.stringify(answer)}`, () => answer] as const,
  ),
  ...[null, [], [null, null, null], ['0', '1', '2'], [{}, {}, {}], {}, 5].map(
    (list) => [`returns ${JSON.stringify(list)} in place of each list in its response`, () => listsOf(list)] as const,
  ),
  ...THROWN.map(([title, make]) => [`throws ${title}`, throws(make)] as const),
]

const queueUrl = 'https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo'
const deadLetterQueueUrl = queueUrl.replace('orders', 'dead')
const MESSAGES = [0, 1, 2].map((n) => ({
  deduplicationId: `d${n}`,
  groupId: `g${n}`,
  body: '{}',
  source: 's',
  type: 't',
}))
const statusesOf = async (publisher: Publisher) => {
  const outcomes = await publisher.publish(MESSAGES)
  expect(textOf(outcomes)).not.toContain(SECRET)
  return outcomes.map(({ status }) => status)
}
const FAILED = ['failed', 'failed', 'failed']

describe.each(NONSENSE)('when an AWS client %s,', (_, answer) => {
  it('the SQS and EventBridge publishers report every message as failed', proves('entry-refused-in-200'), async () => {
    expect(await statusesOf(createSqsPublisher({ client: clientOf(answer), queueUrl }))).toEqual(FAILED)
    const isThere: Answer = (command) => (command.constructor.name === 'DescribeEventBusCommand' ? {} : answer())
    for (const client of [clientOf(isThere), clientOf(answer)])
      expect(await statusesOf(createEventBridgePublisher({ client, busName: 'bus' }))).toEqual(FAILED)
  })

  it('the consumer does not conclude that its SQS receipt handles are invalid', async () => {
    const queue = createSqsQueue({ client: clientOf(answer), queueUrl, deadLetterQueueUrl })
    const outcomes = await queue.setVisibility(
      '',
      ['a', 'b', 'c'].map((receiptHandle) => ({ receiptHandle, seconds: 1 })),
    )
    expect(outcomes).toHaveLength(3)
    expect(outcomes).not.toContain('lost')
    const copy = { body: '{}', groupId: 'g', deduplicationId: 'd', attributes: {} }
    expect(textOf([await queue.deadLetter(copy)])).not.toContain(SECRET)
  })

  it('the ledger reports each unconfirmed claim on an event as `unavailable`', async () => {
    const ledger = createLedger({ client: clientOf(answer), tableName: 'ledger', clock: testClock() })
    const backoff = { firstSeconds: 5, capSeconds: 300 }
    const claim = { name: 'shop/rerun', round: 1, lease: 2e12, alone: false, maxAttempts: 8, backoff }
    const outcomes = await Promise.all(Array.from({ length: 30 }, (_, n) => ledger.claim({ id: `e${n}`, ...claim })))
    // DynamoDB returns `{}` for a successful statement, so the response `[{}, {}, {}]` does confirm the first three
    // claims of a request.
    const claimed = outcomes.filter(({ status }) => status === 'claimed').length
    expect(claimed).toBeLessThan(30)
    expect(outcomes.filter(({ status }) => status === 'unavailable')).toHaveLength(30 - claimed)
    expect(textOf(outcomes)).not.toContain(SECRET)
  })

  it('the relay and the sweeper neither hang nor throw an unexpected error', async () => {
    const images = [unorderedRow('k'), orderedRow('g', 1), unorderedRow('old', { created: 1 })]
    const Records = images.map((image, n) =>
      streamRecord({ newImage: image as never, sequence: n + 1, createdAt: testClock().now() }),
    )
    const publish = async (all: readonly unknown[]) => all.map(() => ({ status: 'accepted' as const }))
    const to = { name: 'q', maxEntries: 10, maxBytes: 1e6, sizeOf: () => 1, publish }
    const parts = { client: clientOf(answer), tableName: 'outbox', region: REGION, routes: [{ to }] }
    const options = { ...parts, clock: testClock(), logger: silent }
    const { batchItemFailures } = await createRelay(options)({ Records } as never)
    const numbers = Records.map(({ dynamodb }) => dynamodb.SequenceNumber)
    for (const { itemIdentifier } of batchItemFailures) expect(numbers).toContain(itemIdentifier)
    const report = await createSweeper(options)().catch((error: unknown) => error)
    if (report instanceof Error) expect(report).toMatchObject({ code: 'UNAVAILABLE' })
    expect(String(report)).not.toContain(SECRET)
  })

  it('`transact` never writes a grouped event without a sequence number', async () => {
    const outbox = createOutbox({ client: clientOf(answer), tableName: 'outbox', region: REGION, clock: testClock() })
    const auto = { source: 'shop', group: 'g', sequence: 'auto', type: 't', data: 1 } as const
    const sent: unknown[] = []
    const send = async (input: unknown) => sent.push(input)
    const result = await outbox.transact({ events: [auto], send }).catch((error: unknown) => error)
    if (sent.length === 0) expect(result).toMatchObject({ name: 'OutboxError' })
    else expect(result).toMatchObject({ events: [{ sequence: expect.any(Number) }] })
  })
})

const ids = (...all: readonly unknown[]) => all.map((Id) => ({ Id }))
it.each<[title: string, answer: object, accepted: readonly number[]]>([
  ['ids in another order', { Successful: ids('2', '0', '1') }, [0, 1, 2]],
  ['repeated ids', { Successful: ids('1', '1', '1') }, [1]],
  ['ids that were never sent', { Successful: ids('7', '-1', '01', ' 0', 'g0') }, []],
  ['ids that are numbers', { Successful: ids(0, 1) }, []],
  [
    'an entry in both `Successful` and `Failed`',
    { Successful: ids('0', '1'), Failed: [{ Id: '1', Code: 'InternalError' }] },
    [0],
  ],
  ['a failure without a code', { Successful: ids('0'), Failed: ids('1', '2') }, [0]],
])(
  'the SQS publisher reports only confirmed entries as sent when the batch response has %s',
  proves('entry-refused-in-200'),
  async (_, answer, accepted) => {
    const statuses = await statusesOf(createSqsPublisher({ client: clientOf(() => answer), queueUrl }))
    expect(statuses).toEqual([0, 1, 2].map((n) => (accepted.includes(n) ? 'accepted' : 'failed')))
  },
)

describe('a transaction', () => {
  const event = { source: 'shop', key: SECRET.slice(0, 7), type: 't', data: { card: SECRET } }
  /**
   * Runs a transaction whose request throws the result of `make`, and returns the error that `transact` rejects with.
   * `reading` supplies the responses to reads.
   */
  async function failureOf(make: () => unknown, reading: Answer = () => ({})): Promise<unknown> {
    const outbox = createOutbox({ client: clientOf(reading), tableName: 'outbox', region: REGION, clock: testClock() })
    const error: unknown = await outbox.transact({ events: [event], send: async () => throws(make)() }).then(
      () => expect.unreachable('it did not fail'),
      (thrown: unknown) => thrown,
    )
    expect(String(error)).not.toContain(SECRET)
    return error
  }

  it.each(THROWN)(
    'fails with OUTCOME_UNKNOWN if its request throws %s',
    proves('commit-reported-as-error'),
    async (_, make) => {
      for (const reading of [() => ({}), throws(make)])
        expect(isOutboxError(await failureOf(make, reading), 'OUTCOME_UNKNOWN')).toBe(true)
    },
  )

  const withCode = (Code: unknown, Item?: unknown) => [{ Code, Item }]
  it.each<[code: string, title: string, reasons: readonly unknown[], message?: unknown]>([
    [
      'TRANSACTION_BUSY',
      'are missing, empty or not a list of objects',
      [undefined, null, { length: 1 }, [], [null], ['ConditionalCheckFailed']],
    ],
    [
      'TRANSACTION_BUSY',
      'contain no known error code',
      [[{ Code: 'None' }, { Code: 'None' }], withCode(5), withCode('constructor')],
    ],
    ['TRANSACTION_BUSY', 'contain an `Item` that is a string', [withCode('ConditionalCheckFailed', SECRET)]],
    ['TRANSACTION_BUSY', 'are missing and the error message is not a string', [undefined], { reasons: [] }],
    [
      'EVENT_CONFLICT',
      'contain an existing outbox row with a malformed `body`',
      [withCode('ConditionalCheckFailed', { body: { S: 5 } })],
    ],
    [
      'INVALID_TRANSACTION',
      'are missing but the error message names a ValidationError',
      [undefined],
      'reasons [ValidationError]',
    ],
  ])('fails with %s if the CancellationReasons %s', async (code, _, reasons, message = 'x') => {
    for (const CancellationReasons of reasons) {
      const canceled = { name: 'TransactionCanceledException', CancellationReasons, message }
      expect(await failureOf(() => Object.assign(new Error('x'), canceled))).toMatchObject({ code })
    }
  })
})
