import { createRelay, createSqsHints, type HintQueues, type RelayOptions } from '../../../src/relay/index.ts'
import { consume } from './consume.ts'
import type { Process } from './process.ts'
import type { Stage } from './stage.ts'

/** `lossy`: a third of the messages are lost, and a third come twice. `lost`: all are. `missing`: the queues were deleted. */
export const HINT_PLANS = ['none', 'working', 'lossy', 'lost', 'missing'] as const
export type HintPlan = (typeof HINT_PLANS)[number]

export const HINT_QUEUES = ['hand-overs.fifo', 'wake-ups']

/** The option `hints` for one process. */
export function hintsOf({ sqs }: Stage, plan: HintPlan, process: Process): HintQueues {
  const [handOverQueueUrl, wakeUpQueueUrl] = HINT_QUEUES.map((name) => `http://127.0.0.1/000000000000/${name}`)
  return plan === 'none' ? {} : createSqsHints({ client: sqs.clientFor(process), handOverQueueUrl, wakeUpQueueUrl })
}

/** Creates the relay's two queues, and their mappings. */
export function startHints(stage: Stage, plan: HintPlan, optionsOf: (process: Process) => RelayOptions): void {
  if (plan === 'none' || plan === 'missing') return
  for (const name of HINT_QUEUES)
    consume(stage, {
      role: 'relay',
      queue: stage.sqs.create(name, { VisibilityTimeout: '180' }),
      // Hand-overs come ten at a time if their mapping has a maximum concurrency.
      batch: () => (name.endsWith('.fifo') && stage.luck('hand-overs') < 0.5 ? 1 : 10),
      consumerOf: (process) => async (event, context) => {
        const fate = { working: 0.5, lost: 0, lossy: stage.luck('hint', process.name) }[plan]
        if (fate > 1 / 3) await createRelay(optionsOf(process))(event, context)
        const again = fate > 2 / 3 ? event.Records : []
        return { batchItemFailures: again.map(({ messageId }) => ({ itemIdentifier: messageId })) }
      },
    })
}
