import { type Clock, repeatInBackground, systemClock } from '../../base/clock.ts'
import type { ConsumerQueue } from '../../consumer/queue.ts'
import { type AdvancingClock, advancingClock } from '../../testing/clocks.ts'
import type { LocalAws } from '../../testing/kit/local-aws.ts'
import type { Runner } from '../../testing/lambda/function.ts'
import type { ProcessFunction } from '../../testing/lambda/process-function.ts'
import type { LambdaHandler, SqsEvent } from '../../testing/lambda-events.ts'

const TICK_MS = 10
const STEP_MS = 1000

/** What a child process receives: its event, and how far the demo's clock is ahead of real time. */
type TimedEvent<Event> = { readonly event: Event; readonly aheadMs: number }

export type FastForward = {
  /** Holds the clock to real time while the function runs. Its module must use {@link createChildClock}. */
  readonly include: (code: ProcessFunction) => ProcessFunction
  /** Converts a past time of the demo's clock to real time. */
  readonly realTimeOf: (time: number) => number
}

/**
 * Advances the clock through the demo's waits, such as ten minutes of backoff, until `ended` aborts.
 * A clock that always runs fast would also
 * shorten every timeout, which a busy machine cannot meet. So this one advances only while no request or child process
 * is at work.
 */
export function startFastForward(aws: Pick<LocalAws, 'clock' | 'dynamo' | 'sqs'>, ended: AbortSignal): FastForward {
  const clock = aws.clock as AdvancingClock
  const aheadMs = (): number => clock.now() - systemClock.now()
  const steps: { readonly to: number; readonly aheadMs: number }[] = []
  let working = 0

  const inRealTime =
    <Input extends unknown[], Output>(work: (...input: Input) => Promise<Output>) =>
    async (...input: Input): Promise<Output> => {
      working += 1
      try {
        return await work(...input)
      } finally {
        working -= 1
      }
    }

  aws.dynamo.middlewareStack.add((next) => inRealTime(next), { step: 'initialize' })
  aws.sqs.middlewareStack.add((next) => inRealTime(next), { step: 'initialize' })

  repeatInBackground(TICK_MS, () => {
    if (working === 0) {
      clock.advanceTo(clock.now() + STEP_MS)
      steps.push({ to: clock.now(), aheadMs: aheadMs() })
    }
    return !ended.aborted
  })

  const timed = <Event>({ prepare, stop }: Runner<TimedEvent<Event>>): Runner<Event> => ({
    stop,
    prepare: async () => {
      const run = inRealTime(await inRealTime(prepare)())
      return ({ event, deadline, ...rest }) =>
        run({ ...rest, event: { event, aheadMs: aheadMs() }, deadline: deadline - aheadMs() })
    },
  })

  return {
    include: (code) => ({ ...code, createRunner: (scale, env) => timed(code.createRunner(scale, env)) }),
    realTimeOf: (time) => time - (steps.findLast(({ to }) => to <= time)?.aheadMs ?? 0),
  }
}

type ChildClock = {
  readonly clock: Clock
  /** Wraps a consumer, so that `clock` is set to the parent's time before each invocation. */
  readonly follow: (consumer: LambdaHandler<SqsEvent>) => LambdaHandler<TimedEvent<SqsEvent>>
  /**
   * Wraps a queue, so that `clock` advances through the backoff after a failed visibility change. While SQS is down, a
   * consumer retries that request for 30 seconds, and the parent does not advance until the invocation ends.
   */
  readonly withoutBackoff: (queue: ConsumerQueue) => ConsumerQueue
}

export function createChildClock(): ChildClock {
  let offsetMs = 0
  let hasSqsFailed = false
  const clock = advancingClock({ ...systemClock, now: () => systemClock.now() + offsetMs })

  const setOffset = (ms: number): void => {
    offsetMs = ms
    hasSqsFailed = false
    clock.wake()
  }

  return {
    clock: {
      ...clock,
      // A sleep with a signal runs beside other work, as a timeout does, so it is never cut short.
      sleep: async (ms, signal) => (hasSqsFailed && !signal ? setOffset(offsetMs + ms) : clock.sleep(ms, signal)),
    },
    follow:
      (consumer) =>
      ({ event, aheadMs }, context) => {
        setOffset(aheadMs)
        return consumer(event, context)
      },
    withoutBackoff: (queue) => ({
      ...queue,
      setVisibility: async (queueArn, entries) => {
        const outcomes = await queue.setVisibility(queueArn, entries)
        hasSqsFailed = outcomes.includes('failed')
        return outcomes
      },
    }),
  }
}
