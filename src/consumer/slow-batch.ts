import { SLEEP_CANCELED } from '../base/clock.ts'
import { isFifo } from '../base/queue-urls.ts'
import type { Invocation } from '../handler/task/invocation.ts'
import type { Message } from './message.ts'
import type { ConsumerDependencies } from './run-job.ts'
import { deleteMessages, type KeptMessage, setVisibility } from './visibility.ts'

/**
 * A batch that runs longer than this many ms counts as slow. The consumer then deletes or requeues the messages of
 * finished groups without waiting for the rest of the batch.
 */
const SLOW_MS = 1000
/**
 * How long to wait before deleting or requeuing a finished group's messages, in ms. Groups that finish during this wait
 * share one SQS request.
 */
const GATHER_MS = 100
/** The maximum backoff after a failed SQS request, in ms. */
const LONGEST_PAUSE_MS = 10_000

const NOT_FREED = 'SQS did not delete or give back messages of a slow batch; their groups may have to wait for it'

export type GroupWatch = {
  /**
   * Call this once for each group, after its last handler has run. `done` lists the messages that can be deleted, and
   * `kept` lists the messages that need a retry.
   */
  readonly endGroup: (done: readonly Message[], kept: readonly KeptMessage[]) => void
  /** Returns the unfinished messages whose new visibility timeout SQS has not confirmed yet. */
  readonly notGivenBack: () => readonly KeptMessage[]
}

/**
 * Keeps a slow message group from delaying the other groups in its batch.
 *
 * Lambda deletes messages only when the invocation ends, and until then SQS delivers no later messages of their groups.
 * So in a slow batch, the consumer deletes finished messages itself, and returns unfinished ones to the queue. It does
 * that for a group only after all the group's handlers have stopped, because SQS may then deliver the group to another
 * process.
 *
 * The batch response is correct even if these SQS requests fail, so the batch never waits for them. They are safe to
 * retry.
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
  /**
   * Messages that must stay invisible until the process exits, because a timed-out handler may still be processing one
   * of them.
   */
  const untilExit: KeptMessage[] = []
  let running = groups
  let timer: AbortController | undefined

  /** Deletes the finished messages and requeues the unfinished ones. Returns how many failed and need a retry. */
  const free = async (): Promise<number> => {
    const finished = [...done]
    const waiting = [...kept]
    const [deleted, given] = await Promise.all([
      deleteMessages(queue, finished),
      setVisibility(queue, waiting, clock.now()),
    ])

    for (const [n, message] of finished.entries()) if (deleted[n] !== 'failed') done.delete(message)
    for (const [n, message] of waiting.entries()) if (given[n] !== 'failed') kept.delete(message)
    return [...deleted, ...given].filter((outcome) => outcome === 'failed').length
  }

  const freeInTime = async (stop: AbortSignal): Promise<void> => {
    for (let failures = 0; done.size + kept.size > 0;) {
      const pause = Math.min(LONGEST_PAUSE_MS, GATHER_MS * 4 ** failures)
      await clock.sleep(Math.max(pause, slowFrom - clock.now()), stop)
      // Stop after the invocation's deadline. Lambda may have frozen this process, and SQS may have redelivered the
      // messages to another process since then.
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
      if (running === 0) return timer?.abort(SLEEP_CANCELED)

      if (isMapped && queue.deleteMessages !== undefined)
        for (const message of finished.filter(locksOthers)) done.add(message)

      if (timer !== undefined || done.size + kept.size === 0) return
      timer = new AbortController()
      // Ignore the rejection that aborting the timer causes.
      freeInTime(timer.signal).catch(() => {})
    },
    notGivenBack: () => [...kept, ...untilExit],
  }
}

/**
 * Whether this message can block later messages while it is in flight. That is not the case on a standard queue, or for
 * an ungrouped event, whose `MessageGroupId` is its own id.
 */
function locksOthers({ queueArn, groupId, id }: Message): boolean {
  return isFifo(queueArn) && groupId !== id
}
