import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { expect } from 'vitest'
import { type ConsumerOptions, createLedger } from '../../../src/consumer/index.ts'
import { toClosed } from '../../../src/ledger/claim/transitions.ts'
import type { LedgerKey } from '../../../src/ledger/format/ledger-row.ts'
import { listOpen, type OpenEntry } from '../../../src/ledger/operations/list-open.ts'
import { readRows } from '../../../src/ledger/store/dynamo-reads.ts'
import { transact } from '../../../src/ledger/store/dynamo-transactions.ts'
import { readEvent, readLedgerEntry } from '../../../src/ledger/store/ledger-entries.ts'
import { rerunAttributes } from '../../../src/message/attributes.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { eventId } from '../identity.ts'
import { commandName, fastClient } from '../services/fast-client.ts'
import { createConsumerKit, type KitOptions, rowNames, type TestEvent } from './consumer-kit.ts'

export type FailureKit = ReturnType<typeof createFailureKit>

/** All that a role of the first version allows on the ledger, besides updates in a transaction. */
const ALLOWED = ['BatchGetItem', 'BatchExecuteStatement', 'UpdateItem']

/** A consumer with the real ledger and outbox, in virtual time. `on`: a ledger table other than the fake one. */
export function createFailureKit(options: KitOptions, on?: { client: DynamoDBClient; tableName: string }) {
  const attributes = { VisibilityTimeout: '900', MessageRetentionPeriod: '1209600' }
  const kit = createConsumerKit({ ...options, sqs: { attributes, ...options.sqs } })
  const { sqs } = kit
  let seed = 1
  const random = () => {
    seed = (seed * 48_271) % 2_147_483_647
    return seed / 2_147_483_647
  }
  const clock = { ...kit.clock, random }
  const fake = createFakeDynamo({ clock })
  const table = { client: fastClient(fake), tableName: fake.ledgerTable, ...on, clock }
  const { tableName } = table
  /** The consumer's requests. `around` can refuse one, delay it, or lose its answer. */
  const wire = { requests: [] as string[], around: (_action: string, send: () => Promise<unknown>) => send() }
  const send = (command: { input: { TableName?: string; TransactItems?: object[] } }) => {
    const action = commandName(command)
    const { TableName = tableName, TransactItems } = command.input
    const isAllowed = TransactItems
      ? TransactItems.flatMap(Object.entries).every(([kind, one]) => kind === 'Update' || one.TableName !== tableName)
      : ALLOWED.includes(action) || TableName !== tableName
    if (!isAllowed) expect.fail(`the role does not allow this ${action}`)
    wire.requests.push(action)
    return wire.around(action, () => table.client.send(command as never))
  }
  const client = { send, config: fastClient(fake).config } as unknown as DynamoDBClient
  const newLedger = () => createLedger({ client, tableName, clock })
  const outbox = createOutbox({ client, tableName: fake.outboxTable, clock })
  const start = (changes: Partial<ConsumerOptions> = {}) =>
    kit.consumerWith({ ledger: newLedger(), outbox, clock, ...changes })
  let processes = [start()]
  let turn = 0
  const invoke = (max = 10) => kit.invoke(max, processes[turn++ % processes.length])
  const rowOf = async (key: LedgerKey) => (await readRows(table, [key]))[0]

  return {
    ...kit,
    fake,
    table,
    wire,
    newLedger,
    invoke,
    rowOf,
    /** Replaces the consumer with so many new processes, which take turns. */
    deploy: (changes: Partial<ConsumerOptions> = {}, count = 1) => {
      processes = Array.from({ length: count }, () => start(changes))
    },
    drain: async (limitMs = 3_600_000) => {
      const end = clock.now() + limitMs
      while (clock.now() <= end) {
        if ((await invoke()).received > 0) continue
        const next = kit.comesBackAt()
        if (next === undefined || next > end) return
        await clock.advance(next - clock.now())
      }
    },
    key: (event: TestEvent, handler = 'pay') => ({ id: eventId(rowNames(event)), name: `shop/${handler}` }),
    letters: async ({ id }: LedgerKey) => (await readEvent(table, id)).ledgerEntries.filter(({ parts }) => parts > 0),
    list: async (list: 'dead' | 'retrying', more: Partial<Parameters<typeof listOpen>[1]> = {}) => {
      const entries: OpenEntry[] = []
      for await (const entry of listOpen(table, { list, ...more })) entries.push(entry)
      return entries
    },
    discard: async (key: LedgerKey) =>
      transact(table, toClosed({ ...key, row: await rowOf(key) }, { as: 'discarded', now: clock.now() })),
    /** Sends a stored letter to the queue. */
    sendLetter: async (key: LedgerKey, round: number) => {
      const letter = (await readLedgerEntry(table, key))?.letter()
      if (letter === undefined) throw new Error('no letter')
      const all = Object.entries(rerunAttributes(letter, { round, handlers: [key.name], attempts: 1, id: key.id }))
      sqs.queue.accept({
        MessageBody: letter.body,
        MessageGroupId: letter.groupId,
        MessageDeduplicationId: clock.id(),
        MessageAttributes: Object.fromEntries(
          all.map(([name, one]) => [name, { DataType: one.dataType, StringValue: one.stringValue ?? '' }]),
        ),
      })
    },
  }
}
