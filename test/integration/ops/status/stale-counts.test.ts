import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { systemClock } from '../../../../src/base/clock.ts'
import { on } from '../../../../src/handler/define/handler.ts'
import { readStatus, showEvent } from '../../../../src/ops/index.ts'
import { peekDlq } from '../../../../src/ops/store/sqs-queues.ts'
import { MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { startSystem } from '../../../support/setups/system.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/**
 * Simulates a message that SQS has just moved to the DLQ. The DLQ's approximate count is still 0, and the ledger has no
 * row for the event.
 */
async function openMoved() {
  const world = await startSystem(engine.client, { shop: { handlers: [on('order.placed', 'ship', () => {})] } })
  onTestFinished(world.stop)
  const id = await world.write({ key: '1' })
  await world.relayPending()
  const { body, handle = '' } = world.queue.receive(1)[0] ?? expect.fail()
  world.queue.delete(handle)
  world.deadLetters.setCountLag(MINUTE)
  world.deadLetters.accept({ MessageBody: body, MessageGroupId: 'g', MessageDeduplicationId: 'd' })
  const { sqs } = world.system
  const send = (command: object) =>
    command.constructor.name === 'ReceiveMessageCommand'
      ? Promise.reject(awsError('AccessDenied'))
      : sqs.send(command as never)
  return { ...world, id, denied: { ...world.system, sqs: { ...sqs, send } as never } }
}

it('`status` finds a new DLQ message while SQS still reports the DLQ as empty', async () => {
  const { system, deadLetters } = await openMoved()
  const { concerns, consumers } = await readStatus(system)
  expect(concerns).toContainEqual(expect.objectContaining({ kind: 'dead', text: '1 dead letter' }))
  expect(consumers).toMatchObject([{ deadLetters: { visible: 1 } }])
  expect(deadLetters.depth()).toMatchObject({ visible: 1, invisible: 0 })
})

it('`show` finds a new DLQ message while SQS still reports the DLQ as empty', async () => {
  const { system, id } = await openMoved()
  const view = await showEvent(system, { source: 'shop', key: '1' })
  expect(view).toMatchObject({ id, deadLetters: [{ handler: 'sqs' }] })
})

it('status and show warn when ReceiveMessage on the DLQ is denied', async () => {
  const { denied } = await openMoved()
  expect((await readStatus(denied)).unchecked).toContainEqual(expect.stringMatching(/shop-dead.*sqs:ReceiveMessage/))
  const view = await showEvent(denied, { source: 'shop', key: '1' })
  expect(view?.unchecked).toContainEqual(expect.stringContaining('whether SQS has moved it'))
})

it('peeking into the DLQ uses long polling on real SQS, because a short poll can miss messages', async () => {
  const send = async ({ input }: { input: { WaitTimeSeconds: number } }) => ({
    Messages: input.WaitTimeSeconds > 0 ? [{ MessageId: 'on another server' }] : [],
  })
  expect(await peekDlq({ send } as never, 'https://sqs.eu-west-1.amazonaws.com/1/dead', systemClock)).toBe(1)
})
