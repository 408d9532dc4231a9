import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../aws/marshal.ts'
import { OutboxError } from '../../base/errors.ts'
import { given, invalidSetting } from '../../base/options.ts'
import { createConsumer } from '../../consumer/consumer.ts'
import type { ConsumerQueue } from '../../consumer/queue.ts'
import { encodeBody } from '../../event/codec.ts'
import type { NewEvent } from '../../event/event.ts'
import { jsonText } from '../../event/json.ts'
import { validateEvent } from '../../event/validate.ts'
import type { Handler } from '../../handler/handler.ts'
import { type Committed, REPORT, type Report } from '../../handler/local-report.ts'
import { createLedger } from '../../ledger/dynamo-ledger.ts'
import { readRows } from '../../ledger/dynamo-reads.ts'
import { isDone } from '../../ledger/state.ts'
import { nativeClient } from '../../outbox/dynamo-session.ts'
import { createOutbox } from '../../outbox/transact/create-outbox.ts'
import { timerRowKey } from '../../table/timer-row.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import { sqsRecord } from '../lambda-events.ts'

/** An event for a test. Default of `source`: `test`. Default of `type`: the first type of the handler. */
export type TestEvent = Pick<NewEvent, 'data'> & Partial<NewEvent>

const TIMEOUT_MS = 60_000

/** The message is in no queue, so there is nothing to retry or to copy. */
const NO_QUEUE: ConsumerQueue = {
  setVisibility: async (_, entries) => entries.map(() => 'changed'),
  deadLetter: async () => ({ status: 'sent' }),
}

/** Runs one attempt of a handler in a real consumer, on the local tables. Rejects unless the event is then done. */
export async function runOneHandler(aws: LocalAwsConnection, handler: Handler, event: TestEvent): Promise<Committed> {
  if (typeof handler?.run !== 'function') throw invalidSetting('handler', 'must be made by on')
  const { dynamo, clock, outboxTable, ledgerTable } = aws
  const id = clock.id()
  const { source = 'test', timer } = { ...event }
  const fired = timer === undefined ? {} : { deliverAt: clock.now() }
  const body = bodyOf(id, { type: handler.types[0], ...fired, ...event, source }, handler, clock.now())
  const documentClient = nativeClient(dynamo)
  const outbox = createOutbox({ documentClient, tableName: outboxTable, clock })
  if (timer !== undefined) {
    // An event may wait under this name. Without its pointer, it could no longer be moved or canceled.
    await outbox.transact({ cancels: [{ source, timer }] })
    // The timer points to this event, as if it had just fired. So the handler can set it again.
    const Item = marshalItem({ ...timerRowKey({ source, timer }), call: id, eventKey: id, eventId: id })
    await dynamo.send(new PutItemCommand({ TableName: outboxTable, Item }))
  }

  const thrown: unknown[] = []
  // A new name for each run, so that a pause or a hold of one run does not stop the next.
  const name = `test-${id}`
  const consumer = createConsumer({
    name,
    handlers: [handler],
    around: (_event, _context, next) => next().catch((error: unknown) => thrown.push(error)),
    clock,
    queue: NO_QUEUE,
    ledger: createLedger({ documentClient, tableName: ledgerTable, clock }),
    outbox,
  })
  let committed: Committed = { items: [], events: [], cancels: [] }
  const context = {
    getRemainingTimeInMillis: () => TIMEOUT_MS,
    [Symbol.for(REPORT)]: (report: Report) => {
      if ('committed' in report) committed = report.committed
    },
  }
  await consumer({ Records: [sqsRecord({ body, groupId: id, sentAt: clock.now() })] }, context)
  if (thrown.length > 0) throw thrown[0]

  const [row] = await readRows({ client: dynamo, tableName: ledgerTable, clock }, [
    { id, name: `${name}/${handler.name}` },
  ])
  if (isDone(row)) return committed
  throw new OutboxError(
    'INVALID_USE',
    `The handler ${handler.name} did not finish: ${row?.failure ?? 'it did not run'}`,
  )
}

function bodyOf(id: string, event: unknown, { name, types }: Handler, now: number): string {
  const { data, sequence, time = new Date(now).toISOString(), ...names } = validateEvent(event, 'event')
  if (!types.includes(names.type))
    throw invalidSetting('event.type', `must be a type that the handler ${name} takes: ${types.join(', ')}`)
  const order = given({ sequence: sequence === 'auto' ? 1 : sequence })
  return encodeBody({ ...names, ...order, id, time, dataText: jsonText(data, 'event.data') })
}
