import { describe, expect, it, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { destinationHash, encodeSent, isSameQueue, MARK_BYTES, queueHash, readSent } from '../../../src/table/sent.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { itemSize } from '../../../src/transaction/check-transaction.ts'
import { awsError } from '../../support/faults/faults.ts'
import { keyOfRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { fastClient } from '../../support/services/fast-client.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'

const queueUrl = 'https://sqs.eu-west-1.amazonaws.com/111111111111/shipping.fifo'

describe('marking an outbox row as relayed', () => {
  const setUp = () => {
    const world = createRelayWorld({
      routes: (queue, clock) => [
        { type: ['placed', 'paid'], to: { ...queue, queueUrl } },
        { type: 'paid', to: createFakeQueue('bus', clock) },
        { type: 'noise', to: [] },
      ],
    })
    const relay = async (type: string, more = {}) => {
      const image = unorderedRow(type === 'placed' ? 'secret' : type, { type, ...more })
      await world.relay([image])
      return world.store.get(keyOfRow(image)) ?? {}
    }
    return { ...world, relay }
  }
  const [queue, bus] = [queueHash(queueUrl), destinationHash({ name: 'bus' })]

  it('records when the event was sent, and to which destinations', async () => {
    const { relay, clock } = setUp()
    const before = clock.now()
    const sent = readSent(await relay('placed'))
    expect(sent).toEqual({ at: Math.floor(before / 1000) * 1000, to: [queue] })
    expect(readSent(await relay('paid'))?.to).toEqual([queue, bus])
    expect(readSent(await relay('noise'))?.to).toEqual([])
  })

  it('records no destinations for an unsent event that `forget` erased', async () => {
    const row = await setUp().relay('placed', { extra: { body: undefined, forgotten: { N: '1' } } })
    expect(stateOf(row)).toEqual('relayed')
    expect(readSent(row)?.to).toEqual([])
  })

  it('also records an earlier delivery to a destination that is no longer in the routes', async () => {
    expect(readSent(await setUp().relay('placed', { accepted: ['bus'] }))?.to).toEqual([queue, bus])
  })

  it.each(['invalid', 'denied'] as const)(
    'is retried without the list of destinations if the PartiQL statement is %s',
    async (fault) => {
      const { relay, store, log, counts } = setUp()
      // An invalid PartiQL statement is first retried in the local emulator's syntax, so it has to fail twice.
      store.disturbMarks(...(fault === 'invalid' ? [fault, fault] : [fault]))
      const row = await relay('placed')
      expect(stateOf(row)).toEqual('relayed')
      expect(readSent(row)).toEqual(undefined)
      expect(log.map(({ message }) => message)).toEqual([expect.stringContaining('`verify` cannot follow them')])
      expect(counts.get('untraced')).toBe(1)
      expect(JSON.stringify(log)).not.toContain('secret')
    },
  )

  it.each([
    [
      'without the list of destinations if the request fails with ValidationException',
      'ValidationException',
      undefined,
    ],
    [
      'without the list of destinations if the request fails with AccessDeniedException',
      'AccessDeniedException',
      undefined,
    ],
    ['with the list of destinations if the request times out', 'TimeoutError', [queue]],
  ])('is retried %s', async (_, name, to) => {
    const { relay, store } = setUp()
    vi.spyOn(store, 'markRelayed').mockRejectedValueOnce(awsError(name))
    const row = await relay('placed')
    expect(stateOf(row)).toEqual('relayed')
    expect(readSent(row)?.to).toEqual(to)
  })

  it('logs the reason if DynamoDB rejects every attempt as invalid', async () => {
    const { relay, store, log } = setUp()
    store.answerMarks(() => 'invalid')
    expect(stateOf(await relay('placed'))).toBe('pending')
    expect(log[0]).toMatchObject({
      message: 'rows could not be marked as relayed',
      fields: { reason: 'ValidationError: too large' },
    })
  })

  it('costs no extra WCU, because the producer leaves room in rows near 1 KB', async () => {
    // A row's size also depends on its timestamp and id. The manual clock makes both deterministic.
    const clock = createManualClock()
    const fake = createFakeDynamo({ clock })
    const outbox = createOutbox({ client: fastClient(fake), tableName: fake.outboxTable, region: 'eu-west-1', clock })
    for (let n = 450; n < 900; n += 1)
      await outbox.transact({ events: [{ source: 's', type: 't', data: 'x'.repeat(n) }] })
    const sizes = fake
      .table(fake.outboxTable)
      .items()
      .map((item) => itemSize(item))
    expect(Math.max(...sizes)).toBe(1024 - MARK_BYTES)
  })

  it('fits three destinations into the bytes that the producer reserves', () => {
    const added =
      'expires'.length + 6 + 'sent'.length + encodeSent({ at: Date.UTC(2090, 0), to: [queue, queue, queue] }).length
    expect(added - 'shardp#00'.length).toBeLessThanOrEqual(MARK_BYTES)
  })
})

it('a queue is identified by Region, account and name, regardless of the endpoint hostname', () => {
  const hosts = ['eu-west-1.queue.amazonaws.com', 'vpce-0a1b-x2.sqs.eu-west-1.vpce.amazonaws.com', '127.0.0.1:4566']
  for (const url of hosts.map((host) => `https://${host}/111111111111/shipping.fifo`)) {
    expect(queueHash(url, 'eu-west-1')).toEqual(queueHash(queueUrl, 'us-east-2'))
    expect(isSameQueue(url, queueUrl)).toEqual(true)
  }
  for (const url of [
    queueUrl.replace('eu-west-1', 'us-gov-west-1'),
    queueUrl.replace('/111', '/222'),
    `${queueUrl}2`,
  ]) {
    expect(queueHash(url, 'eu-west-1') === queueHash(queueUrl)).toEqual(false)
    expect(isSameQueue(url, queueUrl)).toEqual(false)
  }
})
