import { Duration } from 'aws-cdk-lib'
import { TreatMissingData } from 'aws-cdk-lib/aws-cloudwatch'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { IEventSourceMapping, IFunction } from 'aws-cdk-lib/aws-lambda'
import type { IQueue } from 'aws-cdk-lib/aws-sqs'
import { checkOptionsLeniently } from '../../src/lenient-options.ts'
import { LEDGER_TABLE } from '../../src/table/definition.ts'
import { type AlarmOptions, type AlarmSpec, deadLetterAlarms, QUARTER } from './alarms.ts'
import { errorsAlarm, mappingAlarm, tailLogs, throttledAlarm } from './cause-alarms.ts'
import { sumOf, uncopiedLettersOf } from './metrics.ts'

/** Settings for the alarms on dead letters and on messages that wait too long. */
export type ConsumerAlarmOptions = AlarmOptions & {
  /** The alarm goes off if a message has waited this long. @default - 20 minutes. All retries take about 10 */
  readonly oldestMessage?: Duration
}

const OPTIONS = { topic: true, causes: true, oldestMessage: true } satisfies Record<keyof ConsumerAlarmOptions, true>

type WatchedConsumer = {
  readonly handler: IFunction
  readonly queue: IQueue
  readonly deadLetterQueue: IQueue
  readonly ledgerTable: ITable
  readonly mapping: IEventSourceMapping
}

/** Alarms on dead letters and on messages that wait too long. */
export function consumerAlarms(watched: WatchedConsumer, options: ConsumerAlarmOptions) {
  checkOptionsLeniently('alarms', options, OPTIONS)
  const { handler, queue, deadLetterQueue } = watched
  const oldest = options.oldestMessage ?? Duration.minutes(20)
  const effects: readonly AlarmSpec[] = [
    ...deadLetterAlarms('DeadLetters', {
      // The copies that the consumer sends or cannot send. SQS does not count those that it moves itself.
      added: sumOf([
        deadLetterQueue.metricNumberOfMessagesSent({ period: Duration.minutes(5) }),
        uncopiedLettersOf(watched.ledgerTable.tableName),
      ]),
      there: deadLetterQueue.metricApproximateNumberOfMessagesVisible({ statistic: 'Maximum', period: QUARTER }),
      meaning: 'A handler has given up events. Fix the cause, then redrive them within 14 days.',
      next: 'dynamodb-outbox dead-letters',
    }),
    {
      id: 'OldestMessage',
      metric: queue.metricApproximateAgeOfOldestMessage({ statistic: 'Maximum', period: Duration.minutes(5) }),
      threshold: oldest.toSeconds(),
      missing: TreatMissingData.NOT_BREACHING,
      meaning: `An event has waited in the queue for ${oldest.toMinutes()} minutes. That is longer than all its retries take. The consumer is down or too slow, or its ledger table does not answer.`,
      next: `dynamodb-outbox status; ${tailLogs(handler)}`,
    },
  ]
  return { effects, causes: consumerCauses(watched) }
}

function consumerCauses({ handler, mapping, ledgerTable }: WatchedConsumer): readonly AlarmSpec[] {
  const effect = 'Messages wait in the queue, and no attempt is used up.'
  const watched = { id: 'Handler', name: 'consumer', effect }
  return [
    errorsAlarm(handler, watched),
    mappingAlarm(mapping, watched),
    throttledAlarm(ledgerTable.tableName, LEDGER_TABLE.index?.name, { id: 'Ledger', name: 'ledger table', effect }),
  ]
}
