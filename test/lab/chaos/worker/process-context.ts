import { appendFileSync, existsSync } from 'node:fs'
import { DynamoDBClient, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { plainItem } from '../../../../src/aws/marshal.ts'
import { createOutbox } from '../../../../src/index.ts'
import { rowState } from '../../../../src/table/row.ts'
import { scaledClock, type TimeScale } from '../../../../src/testing/clocks.ts'
import type { HintUrls } from '../../../../src/testing/kit/local-hints.ts'
import type { JournalLine } from '../audit/observations.ts'
import { randomFor } from '../faults/decide-fault.ts'
import type { QueueName, Role, Version } from '../plan.ts'

/** Everything that a process needs for its role. */
export type Assignment = {
  readonly name: string
  readonly role: Role
  readonly version: Version
  readonly seed: number
  /** How far its clock is off, ms. */
  readonly skewMs: number
  readonly scale: TimeScale
  readonly endpoint: string
  readonly outboxTable: string
  readonly ledgerTable: string
  readonly queues: Readonly<Record<QueueName, { readonly queueUrl: string; readonly deadLetterQueueUrl: string }>>
  readonly hints: HintUrls
  /** Two files: one for what happens outside of AWS, and one that exists when every cause of failure is fixed. */
  readonly journal: string
  readonly fixed: string
}

export type ProcessContext = ReturnType<typeof openProcessContext>

/** Everything that a process works with. */
export function openProcessContext(assignment: Assignment) {
  const { name, seed, skewMs, scale, endpoint, outboxTable, journal, fixed } = assignment
  // The deployed functions wait 2 seconds. Commands wait longer, because they also poll queues and scan tables.
  const requestTimeout = assignment.role === 'operator' ? 15_000 : 2000
  const config = {
    endpoint,
    region: 'us-east-1',
    credentials: { accessKeyId: 'local', secretAccessKey: 'local' },
    maxAttempts: 2,
    requestHandler: { connectionTimeout: requestTimeout / 2, requestTimeout, throwOnRequestTimeout: true },
  }
  const dynamo = new DynamoDBClient(config)
  const documentClient = DynamoDBDocumentClient.from(dynamo, { marshallOptions: { removeUndefinedValues: true } })
  const trueClock = { ...scaledClock(scale), random: randomFor(seed, name) }
  const clock = { ...trueClock, now: () => trueClock.now() + skewMs }
  /** Appends the line in one write. So it is complete, even if the process is killed right after that. */
  const note = (line: JournalLine): void =>
    appendFileSync(journal, `${JSON.stringify({ ...line, process: name, at: trueClock.now() })}\n`)
  noteTimers(dynamo, note)
  return {
    ...assignment,
    dynamo,
    documentClient,
    sqs: new SQSClient(config),
    trueClock,
    /** The wrong clock of this process, for the tested code. */
    clock,
    outbox: createOutbox({ documentClient, tableName: outboxTable, clock }),
    workerOutbox: createOutbox({ documentClient, tableName: outboxTable, clock, delivery: 'worker' }),
    note,
    isFixed: () => existsSync(fixed),
  }
}

/** Notes each waiting event before its transaction is sent. The audit needs it after a cancel has deleted its body. */
function noteTimers(dynamo: DynamoDBClient, note: (line: JournalLine) => void): void {
  dynamo.middlewareStack.add(
    (next) => (request) => {
      for (const { Put } of (request.input as TransactWriteItemsInput).TransactItems ?? []) {
        const { id, body, shard } = plainItem(Put?.Item ?? {}) as Partial<Record<string, string>>
        if (id !== undefined && body !== undefined && rowState(shard) === 'scheduled') note({ kind: 'timer', id, body })
      }
      return next(request)
    },
    { step: 'initialize' },
  )
}
