import type { SQSClient } from '@aws-sdk/client-sqs'
import type { Clock } from '../../../src/base/clock.ts'
import { abortable } from '../../../src/testing/fake-client.ts'
import { createQueueRegistry, type LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import { failedEntry, md5, SQS_ACTIONS, type SqsInput } from '../../../src/testing/sqs/sqs-actions.ts'
import {
  batchFault,
  entryFault,
  fault,
  type SqsFault,
  sendBatchFault,
  type WireEntry,
} from '../../../src/testing/sqs/sqs-rules.ts'
import { awsError } from './faults.ts'
import type { Process } from './process.ts'
import type { Wire } from './wire.ts'

/** A message that SQS accepted. `isNew` is false if SQS dropped it as a duplicate within its five-minute window. */
export type Accepted = {
  readonly queue: string
  readonly entry: WireEntry
  readonly isNew: boolean
  /** The process that sent the message. Undefined if the test added it with `put`. */
  readonly by: Process | undefined
}

export type ModelSqs = {
  readonly create: (name: string, attributes: Readonly<Record<string, string>>) => LocalQueue
  readonly clientFor: (process: Process) => SQSClient
  /**
   * Calls `listener` when a `ChangeMessageVisibilityBatch` response tells the process that a receipt handle is invalid.
   */
  readonly onLost: (process: Process, listener: (handle: string) => void) => void
  /** Adds a message directly to a queue, without latency or faults. */
  readonly put: (queue: string, entry: WireEntry) => Promise<object>
  readonly queues: () => readonly LocalQueue[]
}

export type ModelSqsOptions = {
  readonly clock: Clock
  readonly randomAt: (...parts: readonly (string | number)[]) => number
  readonly wire: Wire
  /** Reports a request that is invalid as a whole. The code under test would catch an error. */
  readonly violation: (text: string) => void
  /** Returns an error if the queue should currently reject this message for its content. */
  readonly refuses?: (queue: string, entry: WireEntry) => SqsFault | undefined
  /** Called for every message that SQS accepts, including duplicates. */
  readonly onAccept?: (accepted: Accepted) => void
  /** Called when a process sends a `SendMessageBatch`, before any latency or fault. */
  readonly onSend?: (process: Process, entries: readonly WireEntry[]) => void
  /** Called if one `SendMessageBatch` has two entries of a group. A partial failure would reorder them. */
  readonly onTwice?: (queue: string) => void
  /** Called with the valid entries of a `SendMessageBatch` that SQS rejected entirely because of an invalid entry. */
  readonly onSpoilt?: (by: Process | undefined, queue: string, entries: readonly WireEntry[]) => void
  /** Called for each `SendMessageBatch` entry that an injected partial failure keeps out of the queue. */
  readonly onRefuse?: (entry: Pick<Accepted, 'queue' | 'entry' | 'by'>) => void
  readonly describe: (op: string, input: unknown) => (() => string) | undefined
}

type Part = ((part: number) => number) | undefined
type Input = Omit<SqsInput, 'Entries'> & Partial<WireEntry> & { readonly Entries?: readonly WireEntry[] }
type Command = { readonly constructor: { readonly name: string }; readonly input: Input }

/** Creates an in-memory SQS from the test kit's queues and validation. Its clients send through the wire. */
export function createModelSqs(options: ModelSqsOptions): ModelSqs {
  const { clock, randomAt, wire, violation, refuses, onAccept, onRefuse, onSend, onTwice, onSpoilt, describe } = options
  let messages = 0
  const registry = createQueueRegistry({ ...clock, id: () => `m-${++messages}` })
  const losses = new Map<Process, (handle: string) => void>()
  let author: Process | undefined

  const accept = (queue: LocalQueue, entry: WireEntry): object => {
    const { messageId, isNew } = queue.accept(entry)
    onAccept?.({ queue: queue.name, entry, isNew, by: author })
    return { MessageId: messageId, MD5OfMessageBody: md5(entry.MessageBody) }
  }
  const faultOf = (queue: LocalQueue, entry: WireEntry): SqsFault | undefined =>
    entryFault(entry, queue.rules()) ?? refuses?.(queue.name, entry)

  const invalidBatch = (queue: LocalQueue, broken: SqsFault): Error => {
    violation(`SQS would refuse a whole batch for ${queue.name}: ${broken.code}`)
    return thrown(broken)
  }

  const send = (queue: LocalQueue, input: Input): object => {
    const entry = { ...input, Id: 'single', MessageBody: input.MessageBody ?? '' }
    const refused = faultOf(queue, entry)
    if (refused !== undefined) throw thrown(refused)
    return accept(queue, entry)
  }
  const sendBatch = (queue: LocalQueue, { Entries = [] }: Input, partial: Part): object => {
    const whole = sendBatchFault(Entries, queue.rules())
    if (whole !== undefined) throw invalidBatch(queue, whole)
    const groups = Entries.map(({ MessageGroupId }) => MessageGroupId)
    if (new Set(groups).size < groups.length) onTwice?.(queue.name)
    // SQS may reject a whole batch for one invalid entry, or only that entry. The seed decides this for each queue.
    const bad = Entries.map((entry) => refuses?.(queue.name, entry)).find((found) => found !== undefined)
    if (bad !== undefined && randomAt('whole', queue.name) < 0.5) {
      const innocent = Entries.filter((entry) => faultOf(queue, entry) === undefined)
      onSpoilt?.(author, queue.name, innocent)
      throw thrown(bad)
    }
    const Successful: object[] = []
    const Failed: object[] = []
    for (const [n, entry] of Entries.entries()) {
      const draw = partial?.(n) ?? 1
      if (draw < 0.2) Failed.push(failedEntry(entry.Id, fault('InternalError', 'try again', false)))
      // From 0.2 to 0.4, the response lists the entry as neither failed nor successful. It is enqueued only from 0.3.
      if (draw < 0.3) {
        onRefuse?.({ queue: queue.name, entry, by: author })
        continue
      }
      const refused = faultOf(queue, entry)
      const answer = refused === undefined ? { Id: entry.Id, ...accept(queue, entry) } : undefined
      if (draw < 0.4) continue
      if (answer !== undefined) Successful.push(answer)
      else if (refused !== undefined) Failed.push(failedEntry(entry.Id, refused))
    }
    return { Successful, Failed }
  }
  const others = async (queue: LocalQueue, op: string, input: Input, partial: Part): Promise<object> => {
    if (op === 'GetQueueAttributes') return { Attributes: depthOf(queue) }
    const action = SQS_ACTIONS[op]
    if (action === undefined) {
      violation(`the model of SQS does not know ${op}`)
      throw awsError('UnsupportedOperation')
    }
    const broken = input.Entries && batchFault(input.Entries)
    if (broken !== undefined) throw invalidBatch(queue, broken)
    const all = input.Entries ?? []
    const kept = all.filter((_, n) => (partial?.(n) ?? 1) >= 0.4)
    const answer =
      all.length > 0 && kept.length === 0
        ? { body: {} }
        : await action(queue, all.length > 0 ? { ...input, Entries: kept } : input, { clock, queues: registry })
    if ('fault' in answer) throw thrown(answer.fault)
    const failed = all.filter((entry) => !kept.includes(entry))
    if (failed.length === 0) return answer.body
    const { Failed = [], ...body } = answer.body as { Failed?: object[] }
    return {
      ...body,
      Failed: [...Failed, ...failed.map(({ Id }) => failedEntry(Id, fault('InternalError', '', false)))],
    }
  }
  const execute = async (queue: LocalQueue, { op, input, partial }: { op: string; input: Input; partial: Part }) => {
    if (op === 'SendMessage') return send(queue, input)
    return op === 'SendMessageBatch' ? sendBatch(queue, input, partial) : others(queue, op, input, partial)
  }

  return {
    create: (name, attributes) => registry.create(name, attributes),
    queues: registry.all,
    onLost: (process, listener) => void losses.set(process, listener),
    put: async (name, entry) => {
      const queue = registry.find(name)
      if (queue === undefined) throw awsError('QueueDoesNotExist')
      return accept(queue, entry)
    },
    clientFor: (process) => {
      const sendCommand = (command: Command, given?: { readonly abortSignal?: AbortSignal }): Promise<object> => {
        const op = command.constructor.name.replace(/Command$/, '')
        const { input } = command
        if (op === 'SendMessageBatch') onSend?.(process, input.Entries ?? [])
        const target = input.QueueUrl?.split('/').at(-1) ?? ''
        const apply = (partial: Part): Promise<object> => {
          const queue = registry.find(input.QueueUrl)
          if (queue === undefined) throw awsError('QueueDoesNotExist')
          author = process
          const answer = execute(queue, { op, input, partial })
          author = undefined
          return answer
        }
        const request = { service: 'sqs', target, op, input, about: describe(op, input), apply } as const
        const answer = abortable(() => wire.call(process, request), given)
        if (op !== 'ChangeMessageVisibilityBatch') return answer
        return answer.then((answered) => {
          for (const handle of refusedHandles(answered, input)) losses.get(process)?.(handle)
          return answered
        })
      }
      return { send: sendCommand, config: { serviceId: 'SQS' } } as unknown as SQSClient
    },
  }
}

function refusedHandles(answered: object, { Entries = [] }: Input): string[] {
  const { Failed = [] } = answered as { Failed?: readonly { Id: string; Code: string }[] }
  const ids = new Set(Failed.filter(({ Code }) => Code !== 'InternalError').map(({ Id }) => Id))
  return (Entries as readonly { Id: string; ReceiptHandle?: string }[]).flatMap(({ Id, ReceiptHandle = '' }) =>
    ids.has(Id) ? [ReceiptHandle] : [],
  )
}

function depthOf(queue: LocalQueue): Record<string, string> {
  const { visible, invisible } = queue.depth()
  return { ApproximateNumberOfMessages: `${visible}`, ApproximateNumberOfMessagesNotVisible: `${invisible}` }
}

function thrown({ code, message }: SqsFault): Error {
  return Object.assign(awsError(code), { message })
}
