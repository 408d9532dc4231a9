import { TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
import { thrownReason } from '../../../src/base/errors.ts'
import { timeLeftIn } from '../../../src/base/lambda-context.ts'
import { endsAtTimeout } from '../../../src/consumer/exit.ts'
import { type Consumer, type ConsumerOptions, type HandlerContext, processOnce } from '../../../src/consumer/index.ts'
import { readMessage } from '../../../src/consumer/message.ts'
import { createClaimer, type WorkerOptions } from '../../../src/worker/index.ts'

/*
 * This file has the loops that a user would write around `createClaimer` and `processOnce`. With them, tests can run
 * the same handlers there as in a consumer or worker.
 */

type Parts = Required<
  Pick<ConsumerOptions, 'name' | 'handlers' | 'clock' | 'ledger' | 'logger' | 'telemetry' | 'outbox'>
>

/**
 * Claims and handles events forever. A claimer supports one handler, so this runs the last of `handlers`. Its `commit`
 * is a plain `TransactWriteItems` that does not involve the ledger.
 */
export async function runClaimLoop(options: WorkerOptions & Parts): Promise<void> {
  const { name: consumer, handlers, outbox: _outbox, concurrency: _concurrency, ...table } = options
  const {
    name: handler,
    maxAttempts,
    backoff,
    onDeadLetter = 'hold',
    run,
  } = handlers.at(-1) as Parts['handlers'][number]
  const claimer = createClaimer({ ...table, consumer, handler, maxAttempts, backoff, onDeadLetter })
  const commit = (TransactItems: never) => options.client?.send(new TransactWriteItemsCommand({ TransactItems }))
  for (;;) {
    const claimed = await claimer.claim()
    for (const { event, attempt, acknowledge, fail } of claimed)
      await run(event, { attempt, commit } as unknown as HandlerContext).then(acknowledge, (error) =>
        fail(thrownReason(error)),
      )
    await options.clock.sleep(claimed.length > 0 ? 10 : 500)
  }
}

/** Tells the synchronous start of `call` whether it runs on Lambda. All simulated processes share one environment. */
function withLambdaVariable<Result>(isOnLambda: boolean, call: () => Result): Result {
  const { env } = process
  process.env = { ...env, AWS_LAMBDA_INITIALIZATION_TYPE: isOnLambda ? 'on-demand' : '' }
  try {
    return call()
  } finally {
    process.env = env
  }
}

/** Chooses the lease of a call of `processOnce`. */
export type LeaseOf = (timeLeftMs: number) => { readonly leaseSeconds?: number }

/** Creates a Lambda function that handles its SQS messages one at a time with `processOnce`. */
export function createOnceLoop(options: Parts & Required<Pick<ConsumerOptions, 'queue'>>, leaseOf: LeaseOf): Consumer {
  const { name: consumer, handlers, ledger, queue, ...shared } = options
  return async ({ Records }, lambda) => {
    const dues = new Map<string, number>()
    const kept: string[] = []
    for (const record of Records) {
      const { id: eventId, content, group, receiveCount, receiptHandle, queueArn } = readMessage(record)
      for (const { name: handler, maxAttempts, backoff, run } of dues.has(group) ? [] : handlers) {
        const lease = leaseOf(timeLeftIn(lambda) ?? 0)
        const once = { ...shared, consumer, handler, eventId, receiveCount, maxAttempts, backoff, ...lease }
        const outcome = await withLambdaVariable(endsAtTimeout(lambda), () =>
          processOnce(ledger, once, (context) => (content.ok ? run(content.event, context) : undefined)),
        )
        if (outcome.status === 'exhausted') await outcome.markDead()
        if (outcome.status === 'later') dues.set(group, Math.min(outcome.due, dues.get(group) ?? outcome.due))
      }
      const due = dues.get(group)
      if (due === undefined) continue
      kept.push(record.messageId)
      const seconds = Math.max(0, Math.ceil((due - shared.clock.now()) / 1000))
      await queue.setVisibility(queueArn, [{ receiptHandle, seconds }])
    }
    return { batchItemFailures: kept.map((itemIdentifier) => ({ itemIdentifier })) }
  }
}
