import type { SSMClient } from '@aws-sdk/client-ssm'
import middy from '@middy/core'
import type { Context } from 'aws-lambda'
import { systemClock } from '../../src/base/clock.ts'
import { OutboxError } from '../../src/base/errors.ts'
import { OUTBOX_SERVICE } from '../../src/base/telemetry.ts'
import {
  pickOpsFields,
  queuesOf,
  readDeployedOutboxes,
  SYSTEMS_PATH,
  ungrantedQueuesOf,
} from '../../src/deployment/deployed-names.ts'
import { RESERVE_SECONDS } from '../../src/deployment/verifier-pace.ts'
import type { OutboxSystem } from '../../src/ops/system.ts'
import { runVerifier, type VerifierReport } from '../../src/ops/verify/verifier.ts'
import { deniedText } from '../../src/ops/wiring/recipients.ts'
import { pacedReads } from './paced-reads.ts'
import { createPowertools } from './powertools.ts'
import { readSystemParameters } from './system-parameters.ts'

type VerifierOptions = Pick<OutboxSystem, 'dynamo' | 'sqs' | 'clock'> & {
  readonly outboxTable: string
  readonly ssm: SSMClient
}

/**
 * Creates the Lambda handler that checks for lost events. It reads the list of consumers from SSM on every run,
 * because other stacks can add consumers at any time.
 */
export function createVerifier({
  ssm,
  ...system
}: VerifierOptions): (event: unknown, context: Context) => Promise<VerifierReport> {
  const { outboxTable, clock = systemClock } = system
  const { logger, telemetry, middleware } = createPowertools(OUTBOX_SERVICE, outboxTable)

  const run = async (_: unknown, context: Context): Promise<VerifierReport> => {
    const until = clock.now() + context.getRemainingTimeInMillis() - RESERVE_SECONDS * 1000

    const parameters = await readSystemParameters(ssm)
    const outbox = readDeployedOutboxes(parameters).find((one) => one.outboxTable === outboxTable)
    // Fail if the outbox's SSM parameter is missing. The verifier would otherwise have no consumers to check, and would
    // always report success.
    if (outbox === undefined)
      throw new OutboxError(
        'INVALID_SETTING',
        `No SSM parameter under ${SYSTEMS_PATH} names table ${outboxTable}. Deploy the stack of the outbox again.`,
      )

    const consumers = outbox.consumers.map(pickOpsFields)
    const ledgerTables = consumers.map(({ ledgerTable }) => ledgerTable)
    const dynamo = await pacedReads(system.dynamo, { outboxTable, ledgerTables, clock, until })
    const report = await runVerifier(
      { ...system, dynamo, consumers },
      { until, queueUrls: queuesOf(parameters, outbox) },
    )

    telemetry.count('heldGroups', report.heldGroups)

    // A ledger that nobody has granted would keep the alarm on, which hides real losses. `status` still names it.
    const ungranted = ungrantedQueuesOf(parameters, outbox)
    const expected = consumers.filter(({ queueUrl }) => ungranted.includes(queueUrl)).map(deniedText)
    const findings = report.unaccounted + report.unchecked.filter((what) => !expected.includes(what)).length
    // If the verifier has not completed a check of all events for two days, stop emitting the metric. The
    // `VerifierLate` alarm fires on the missing data.
    if (!report.isLate) telemetry.count('unverified', findings)
    if (report.isLate) logger.error('no pass was whole for two days', report)
    else if (findings > 0)
      logger.error('events are unaccounted or unchecked; run the command in the alarm Unverified', report)
    else logger.info(report.seen === undefined ? 'nothing is unaccounted' : 'the pass goes on in the next run', report)
    return report
  }

  return middy(run, { timeoutEarlyInMillis: 0 }).use(middleware)
}
