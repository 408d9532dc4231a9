import { hash } from 'node:crypto'
import type { LocalQueue } from '../../../../src/testing/sqs/local-queue.ts'
import type { StoredMessage } from '../../../../src/testing/sqs/queue-state.ts'
import type { Process } from '../process.ts'
import type { Simulator } from '../simulator.ts'

export type State = {
  /** Records a request or response of a process. The code is deterministic, so these records determine its state. */
  readonly note: (process: Process, fact: unknown) => void
  /** Hashes the time, the tables, the queues, the running processes and `more`. Timestamps are truncated to seconds. */
  readonly fingerprint: (more: unknown) => string
}

const digest = (value: unknown): string =>
  hash('md5', JSON.stringify(value).replace(/\b(17\d{8})\d{3}\b/g, '$1'), 'base64')

export function watchState({ scheduler, outbox, ledger, data, sqs, running }: Simulator): State {
  const queues = sqs.queues().map(watchQueue)
  const facts = new Map<Process, object[]>()
  const digests = new WeakMap<object, string>()
  const digestOnce = (value: object): string => {
    const known = digests.get(value) ?? digest(value)
    digests.set(value, known)
    return known
  }
  return {
    note: (process, fact) => void facts.set(process, [...(facts.get(process) ?? []), { fact }]),
    fingerprint: (more) =>
      digest([
        Math.floor(scheduler.now()),
        [outbox, ledger, data].map((table) => table.items().map(digestOnce).sort()),
        queues.map((read) => read()),
        [...running].map((process) => [process.name, facts.get(process)?.map(digestOnce)]),
        more,
      ]),
  }
}

/** Returns a function that snapshots a queue. `LocalQueue` cannot list its messages, so this wraps its methods. */
function watchQueue(queue: LocalQueue): () => unknown {
  const { accept, receive, delete: remove } = queue
  const accepted: string[] = []
  const received = new Set<StoredMessage>()
  const watched: Pick<LocalQueue, 'accept' | 'receive' | 'delete'> = {
    accept: (message, moved) => {
      const result = accept(message, moved)
      if (result.isNew) accepted.push(digest(message))
      return result
    },
    receive: (max, visibilityMs) => {
      const messages = receive(max, visibilityMs)
      for (const message of messages) received.add(message)
      return messages
    },
    delete: (handle) => {
      const result = remove(handle)
      for (const message of received) if (result === 'ok' && message.handle === handle) received.delete(message)
      return result
    },
  }
  Object.assign(queue, watched)
  return () => [accepted, queue.depth(), [...received].map((one) => [one.messageId, one.receiveCount, one.visibleAt])]
}
