import { createRelay, createSqsHints, type HintQueues, type RelayOptions } from '../../../src/relay/index.ts'
import { consume } from './consume.ts'
import type { Process } from './process.ts'
import type { Simulator } from './simulator.ts'

/**
 * How the queues for hints (the relay's hand-overs and wake-ups) behave. `none`: the relay is configured without them.
 * `lossy`: a third of the deliveries are lost, and a third are repeated. `lost`: all are lost. `missing`: the queues
 * are configured, but do not exist.
 */
export const HINT_PLANS = ['none', 'working', 'lossy', 'lost', 'missing'] as const
export type HintPlan = (typeof HINT_PLANS)[number]

export const HINT_QUEUES = ['hand-overs.fifo', 'wake-ups']

/** Returns the relay's `hints` option for one process. */
export function hintsOf({ sqs }: Simulator, plan: HintPlan, process: Process): HintQueues {
  const [handOverQueueUrl, wakeUpQueueUrl] = HINT_QUEUES.map((name) => `http://127.0.0.1/000000000000/${name}`)
  return plan === 'none' ? {} : createSqsHints({ client: sqs.clientFor(process), handOverQueueUrl, wakeUpQueueUrl })
}

/** Creates the hand-over and wake-up queues, and the event source mappings that invoke the relay from them. */
export function startHints(simulator: Simulator, plan: HintPlan, optionsOf: (process: Process) => RelayOptions): void {
  if (plan === 'none' || plan === 'missing') return
  for (const name of HINT_QUEUES)
    consume(simulator, {
      role: 'relay',
      queue: simulator.sqs.create(name, { VisibilityTimeout: '180' }),
      // Try both batch sizes for hand-overs: a deployment uses 10 if the mapping has a maximum concurrency, else 1.
      batch: () => (name.endsWith('.fifo') && simulator.randomAt('hand-overs') < 0.5 ? 1 : 10),
      consumerOf: (process) => async (event, context) => {
        const draw = { working: 0.5, lost: 0, lossy: simulator.randomAt('hint', process.name) }[plan]
        if (draw > 1 / 3) await createRelay(optionsOf(process))(event, context)
        const again = draw > 2 / 3 ? event.Records : []
        return { batchItemFailures: again.map(({ messageId }) => ({ itemIdentifier: messageId })) }
      },
    })
}
