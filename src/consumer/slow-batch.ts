import { ENDED } from '../base/clock.ts'
import { isFifo } from '../base/options.ts'
import type { Invocation } from '../handler/invocation.ts'
import type { Message } from './message.ts'
import type { ConsumerDependencies } from './run-job.ts'
import { deleteMessages, type KeptMessage, setVisibility } from './visibility.ts'

/** A batch that takes less than this makes no extra request. ms */
const SLOW_MS = 1000
/** How long a group that has ended waits for the others. They may be about to end too, and can share its request. ms */
const GATHER_MS = 100
/** The longest pause after a request that failed, in ms. */
const LONGEST_PAUSE_MS = 10_000

const NOT_FREED = 'SQS did not delete or give back messages of a slow batch; their groups may have to wait for it'

export type GroupWatch = {
  /** Call it once for each group, when it runs no more handlers. `done`: the messages that all handlers have finished. */
  readonly endGroup: (done: readonly Message[], kept: readonly KeptMessage[]) => void
  /** The kept messages of which the queue has not confirmed that they were given back. */
  readonly notGivenBack: () => readonly KeptMessage[]
}

/**
 * Keeps a slow group from delaying the other groups of its batch.
 *
 * Lambda deletes messages when the whole invocation has ended, and until then SQS delivers no later message of their
 * groups. So in a slow batch, the consumer deletes the finished messages itself, and gives the others back.
 *
 * A message in flight is the lock of its group, so nothing of a group is touched before the whole group has ended. The
 * answer to Lambda does not depend on these requests. So the batch never waits for one, and each can be repeated.
 */
export function watchGroups(
  dependencies: ConsumerDependencies,
  { deadline, isStopped }: Invocation,
  groups: number,
): GroupWatch {
  const { queue, clock, logger, isMapped } = dependencies
  const slowFrom = clock.now() + SLOW_MS
  const done = new Set<Message>()
  const kept = new Set<KeptMessage>()
  /** A handler that ignores its time limit may have one of these. They stay hidden until the process ends. */
  const untilExit: KeptMessage[] = []
  let running = groups
  let timer: AbortController | undefined

  /** Returns for how many messages it has to be tried again. */
  const free = async (): Promise<number> => {
    const [finished, waiting] = [[...done], [...kept]]
    const [deleted, given] = await Promise.all([
      deleteMessages(queue, finished),
      setVisibility(queue, waiting, clock.now()),
    ])
    for (const [n, message] of finished.entries()) if (deleted[n] !== 'failed') done.delete(message)
    for (const [n, message] of waiting.entries()) if (given[n] !== 'failed') kept.delete(message)
    return [...deleted, ...given].filter((outcome) => outcome === 'failed').length
  }
  const freeInTime = async (stop: AbortSignal): Promise<void> => {
    for (let failures = 0; done.size + kept.size > 0; ) {
      const pause = Math.min(LONGEST_PAUSE_MS, GATHER_MS * 4 ** failures)
      await clock.sleep(Math.max(pause, slowFrom - clock.now()), stop)
      // A process that was frozen may no longer have its messages.
      if (stop.aborted || clock.now() >= deadline) return
      const messages = await free()
      failures = messages === 0 ? 0 : failures + 1
      if (failures === 1 && !stop.aborted) logger.warn(NOT_FREED, { messages })
    }
    timer = undefined
  }
  return {
    endGroup: (finished, waiting) => {
      running -= 1
      if (isStopped()) untilExit.push(...waiting)
      else for (const message of waiting) kept.add(message)
      if (running === 0) return timer?.abort(ENDED)
      if (isMapped && queue.deleteMessages !== undefined)
        for (const message of finished.filter(locksOthers)) done.add(message)
      if (timer !== undefined || done.size + kept.size === 0) return
      timer = new AbortController()
      // It rejects when the timer is stopped.
      freeInTime(timer.signal).catch(() => {})
    },
    notGivenBack: () => [...kept, ...untilExit],
  }
}

/** No message waits for one of a standard queue, or for an event without a group: that has a message group of its own. */
function locksOthers({ queueArn, groupId, id }: Message): boolean {
  return isFifo(queueArn) && groupId !== id
}
