import { logsCommand } from '../crashes.ts'
import type { LogHint } from '../notice.ts'
import type { FindFunction } from '../show/event-notes.ts'
import type { QueueDepth, QueueTimes } from '../store/sqs-queues.ts'
import { selectsHandler } from '../system.ts'
import { matchConsumer } from '../wiring/consumer-of.ts'
import type { Wiring } from '../wiring/wiring.ts'

/** A function that fails before its consumer runs leaves no trace in the ledger, and `doctor` does not run its code. */
export const READ_LOG = 'If the function does not start, read its log'

/** A failed batch stays in flight for one visibility timeout. The command reads the log of that time, and this much more. */
const MARGIN_MS = 1_800_000

type LogContext = {
  readonly at: number
  readonly wiring: Wiring
  readonly backlogs: readonly (QueueDepth & Partial<QueueTimes>)[]
  readonly findFunction: FindFunction | undefined
}

/** Adds the command that prints the log to each text that has `logOf`, if its function is known. */
export function withLogCommands<Text extends LogHint>(texts: readonly Text[], context: LogContext): readonly Text[] {
  const { at, wiring, backlogs, findFunction } = context
  return texts.map((one) => {
    const queueUrl = one.logOf && ('queueUrl' in one.logOf ? one.logOf.queueUrl : queueOf(one.logOf.handler, wiring))
    const address = queueUrl === undefined ? undefined : findFunction?.(queueUrl)
    if (address?.name === undefined) return one

    const { visibilityMs = 0 } = backlogs.find((backlog) => backlog.queueUrl === queueUrl) ?? {}
    return { ...one, shell: logsCommand({ from: at - visibilityMs - MARGIN_MS, to: at }, address) }
  })
}

/** Returns undefined if the handler may run in a worker, or in one of several consumers. */
function queueOf(name: string, { consumers, others }: Wiring): string | undefined {
  const isWorker = others.some((one) => one.queueUrl === undefined && selectsHandler(one.name, name))
  const match = matchConsumer(consumers, { name })
  return isWorker || match.status !== 'found' ? undefined : match.consumers[0]?.queueUrl
}
