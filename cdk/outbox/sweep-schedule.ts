import { Duration, Stack } from 'aws-cdk-lib'
import { PolicyStatement, Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import { Schedule, ScheduleExpression } from 'aws-cdk-lib/aws-scheduler'
import type { Construct } from 'constructs'

/** Runs the sweeper every minute. If a run cannot start, it is not repeated, because the next one follows soon. */
export function createSweepSchedule(scope: Construct, id: string, sweeper: IFunction): Schedule {
  const role = new Role(scope, `${id}Role`, {
    assumedBy: new ServicePrincipal('scheduler.amazonaws.com', {
      conditions: { StringEquals: { 'aws:SourceAccount': Stack.of(scope).account } },
    }),
    description: 'Starts the sweeper of an outbox every minute',
  })
  role.addToPolicy(new PolicyStatement({ actions: ['lambda:InvokeFunction'], resources: [sweeper.functionArn] }))
  return new Schedule(scope, id, {
    description: 'Sends the events of an outbox that its relay has missed',
    schedule: ScheduleExpression.rate(Duration.minutes(1)),
    // The target class of the CDK would also allow all versions and aliases (`:*`).
    target: {
      bind: () => ({
        arn: sweeper.functionArn,
        role,
        retryPolicy: { maximumRetryAttempts: 0, maximumEventAgeInSeconds: 60 },
      }),
    },
  })
}
