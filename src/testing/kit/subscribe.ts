import { askConsumer, BATCH_NOT_PASSED_ON } from '../lambda/ask-consumer.ts'
import { type FunctionCode, ON_OUTLINE, runnerOf, type Watched } from '../lambda/connect-sources.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import { isFailedStart, MAX_STARTS } from '../lambda/failed-start.ts'
import type { FunctionOptions } from '../lambda/function.ts'
import type { SqsEvent } from '../lambda-events.ts'
import type { Subscription } from '../type-router.ts'

export type Subscriber = {
  readonly takes: Subscription
  readonly mapping: FunctionOptions & Watched
}

/**
 * Discovers the event types of a function of `deliverTo`. If that fails, the function takes every event, so that a
 * lasting error surfaces on the first delivery.
 */
export async function subscribe(
  code: FunctionCode<SqsEvent>,
  connection: LocalAwsConnection,
  warn: (text: string) => void,
): Promise<Subscriber> {
  const runner = runnerOf(code, connection)
  const ask = (starts: number): Promise<Subscription> =>
    askConsumer(runner, connection.clock).catch((error: unknown) =>
      isFailedStart(error) && starts < MAX_STARTS ? ask(starts + 1) : Promise.reject(error),
    )

  try {
    const takes = await ask(1)
    // A function with its own batch loop is sound. Only a later outline shows that there is a consumer inside.
    return { takes, mapping: takes === 'everything' ? { [ON_OUTLINE]: () => warn(BATCH_NOT_PASSED_ON) } : {} }
  } catch (error) {
    if (!isFailedStart(error)) warn(`${(error as Error).message} Until then, it gets events of every type.`)
    return { takes: 'everything', mapping: {} }
  } finally {
    await runner.stop()
  }
}
