import { describe, expect, it, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { itemSize } from '../../../src/outbox/check-transaction.ts'
import { destinationHash, encodeSent, isSameQueue, MARK_BYTES, queueHash, readSent } from '../../../src/table/sent.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createFakeQueue } from '../../support/fake-queue.ts'
import { fastClient } from '../../support/fast-client.ts'
import { awsError } from '../../support/faults.ts'
import { keyOfRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld } from '../../support/relay-world.ts'

const queueUrl = 'https://sqs.eu-west-1.amazonaws.com/111111111111/shipping.fifo'

describe('the mark of a relayed row', () => {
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

  it('says when it was sent, and to which destinations', async () => {
    const { relay, clock } = setUp()
    const before = clock.now()
    const sent = readSent(await relay('placed'))
    expect(sent).toEqual({ at: Math.floor(before / 1000) * 1000, to: [queue] })
    expect(readSent(await relay('paid'))?.to).toEqual([queue, bus])
    expect(readSent(await relay('noise'))?.to).toEqual([])
  })

  it('names no destination for an event that was forgotten before it was sent', async () => {
    const row = await setUp().relay('placed', { extra: { body: undefined, forgotten: { N: '1' } } })
    expect([stateOf(row), readSent(row)?.to]).toEqual(['relayed', []])
  })

  it('names a destination that accepted the event before its route was removed', async () => {
    expect(readSent(await setUp().relay('placed', { accepted: ['bus'] }))?.to).toEqual([queue, bus])
  })

  it.each(['invalid', 'denied'] as const)(
    'is stored without that if it is %s, and the relay says so',
    async (fault) => {
      const { relay, store, log, counts } = setUp()
      // What DynamoDB cannot parse is first tried in the form of the local engine.
      store.disturbMarks(...(fault === 'invalid' ? [fault, fault] : [fault]))
      const row = await relay('placed')
      expect([stateOf(row), readSent(row)]).toEqual(['relayed', undefined])
      expect(log.map(({ message }) => message)).toEqual([expect.stringContaining('`verify` cannot follow them')])
      expect(counts.get('untraced')).toBe(1)
      expect(JSON.stringify(log)).not.toContain('secret')
    },
  )

  it.each([
    ['ValidationException', undefined],
    ['AccessDeniedException', undefined],
    ['TimeoutError', [queue]],
  ])('after a %s for the whole request, it says %j', async (name, to) => {
    const { relay, store } = setUp()
    vi.spyOn(store, 'markRelayed').mockRejectedValueOnce(awsError(name))
    const row = await relay('placed')
    expect([stateOf(row), readSent(row)?.to]).toEqual(['relayed', to])
  })

  it('fails with its reason if DynamoDB refuses the plain form too', async () => {
    const { relay, store, log } = setUp()
    store.answerMarks(() => 'invalid')
    expect(stateOf(await relay('placed'))).toBe('pending')
    expect(log[0]).toMatchObject({
      message: 'rows could not be marked as relayed',
      fields: { reason: 'ValidationError: too large' },
    })
  })

  it('makes no row cost a unit more, if compression can prevent that', async () => {
    // The size of a row also depends on its time and its id. This clock gives the same ones in each run.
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

  it('fits into the room that a writer leaves', () => {
    const added =
      'expires'.length + 6 + 'sent'.length + encodeSent({ at: Date.UTC(2090, 0), to: [queue, queue, queue] }).length
    expect(added - 'shardp#00'.length).toBeLessThanOrEqual(MARK_BYTES)
  })
})

it('a queue has one hash under all its hosts, and another one in another Region or account', () => {
  const hosts = ['eu-west-1.queue.amazonaws.com', 'vpce-0a1b-x2.sqs.eu-west-1.vpce.amazonaws.com', '127.0.0.1:4566']
  for (const url of hosts.map((host) => `https://${host}/111111111111/shipping.fifo`))
    expect([queueHash(url, 'eu-west-1'), isSameQueue(url, queueUrl)]).toEqual([queueHash(queueUrl, 'us-east-2'), true])
  for (const url of [queueUrl.replace('eu-west-1', 'us-gov-west-1'), queueUrl.replace('/111', '/222'), `${queueUrl}2`])
    expect([queueHash(url, 'eu-west-1') === queueHash(queueUrl), isSameQueue(url, queueUrl)]).toEqual([false, false])
})
