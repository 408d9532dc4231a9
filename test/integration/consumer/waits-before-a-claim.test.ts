import { TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createLetters, type Letters } from '../../../src/ledger/dead-letters/letters.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { createConsumerKit, FUNCTION_MS } from '../../support/setups/consumer-kit.ts'

const PAST_DEADLINE_MS = FUNCTION_MS - 500
const event = (n: number) => ({ group: 'g', n })

afterEach(() => void vi.unstubAllEnvs())

/** A slow step, which goes on when the test calls `release`. */
function createDelay() {
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const wait = () => {
    reached.resolve()
    return released.promise
  }
  return { wait, reached: reached.promise, release: released.resolve }
}

describe('on Lambda, a handler that holds its groups', () => {
  beforeEach(() => void vi.stubEnv('AWS_LAMBDA_INITIALIZATION_TYPE', 'on-demand'))

  function open(maxAttempts = 1) {
    const handle = vi.fn()
    const kit = createConsumerKit({
      handlers: [on('order.placed', 'h', handle, { onDeadLetter: 'hold', maxAttempts })],
    })
    const { ledger } = kit
    const letters = createLetters(kit.store.direct, 86_400)
    const delay = createDelay()
    /** Starts an invocation with this `park`, and passes its deadline as soon as it has reached the delay. */
    const passDeadline = async (park: Letters['park']) => {
      // In a group that the batch knows to be free, no event asks the waiting list.
      const areFree: Letters['areFree'] = async (groups) => groups.map(() => false)
      const ended = kit.invoke(10, kit.consumerWith({ ledger: { ...ledger, letters: { ...letters, areFree, park } } }))
      await delay.reached
      await kit.pass(PAST_DEADLINE_MS)
      return { ended }
    }
    const slowSecondPark = vi
      .fn<Letters['park']>((...request) => delay.wait().then(() => letters.park(...request)))
      .mockImplementationOnce(letters.park)
    return { ...kit, handle, delay, passDeadline, slowSecondPark }
  }

  it.each(['before the redelivery', 'after the redelivery', 'after the redrive'])(
    'runs each event once and in order, if an abandoned write to the waiting list arrives %s',
    async (when) => {
      const { handle, delay, ...kit } = open()
      handle.mockRejectedValueOnce(new Error('broken'))
      await kit.send(event(1))
      await kit.drain()

      const table = kit.store.direct
      const send = async (command: object) => {
        if (command instanceof TransactWriteItemsCommand) await delay.wait()
        return table.client.send(command as never)
      }
      const client = Object.assign(Object.create(table.client), { send })
      const park = vi.fn(createLetters({ ...table, client }, 86_400).park)
      const arrive = async () => {
        delay.release()
        await park.mock.results[0]?.value
      }
      await kit.send(event(2), event(3))
      expect(await (await kit.passDeadline(park)).ended).toMatchObject({ kept: 2 })

      if (when === 'before the redelivery') await arrive()
      await kit.drain()
      if (when === 'after the redelivery') await arrive()
      await kit.redriveAll()
      await kit.drain()
      await arrive()
      await kit.send(event(4))
      await kit.drain()

      expect(handle.mock.calls.map(([{ sequence }]) => sequence)).toEqual([1, 1, 2, 3, 4])
      expect(kit.left()).toBe(0)
    },
  )

  it('waits for the waiting list beyond the deadline if its group has just progressed', async () => {
    const kit = open()
    kit.handle.mockRejectedValueOnce(new Error('broken'))
    await kit.send(event(1), event(2))
    const { ended } = await kit.passDeadline(kit.slowSecondPark)
    kit.delay.release()
    await ended

    expect(kit.counts.has('ledgerUnavailable')).toBe(false)
    expect(kit.sqs.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  })

  it('saves a dead letter beyond the deadline if its message has no next delivery', async () => {
    const kit = open(8)
    kit.handle.mockRejectedValue(new Error('broken'))
    await kit.send(event(1))
    for (let receives = 0; receives < 999; receives++) kit.sqs.queue.receive(1, 0)
    const { ended } = await kit.passDeadline(kit.slowSecondPark)
    kit.delay.release()

    expect(await ended).toMatchObject({ kept: 0 })
    const row = kit.row(event(1), 'h')
    expect(row && stateOf(row)).toBe('dead')
  })
})

it('outside Lambda, a consumer waits for the first change of visibility beyond its deadline', async () => {
  const kit = createConsumerKit({ handlers: [on('order.placed', 'h', vi.fn())] })
  const { queue } = kit.options
  const delay = createDelay()
  const setVisibility: typeof queue.setVisibility = (...request) =>
    delay.wait().then(() => queue.setVisibility(...request))
  await kit.send(event(1))
  const ended = kit.invoke(10, kit.consumerWith({ queue: { ...queue, setVisibility } }))
  await delay.reached
  await kit.pass(PAST_DEADLINE_MS)
  delay.release()

  expect(await ended).toMatchObject({ kept: 1 })
  expect(kit.lines.filter(({ level }) => level === 'warn')).toEqual([])
})
