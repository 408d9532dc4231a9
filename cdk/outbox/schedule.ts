import { Duration, Stack } from 'aws-cdk-lib'
import { PolicyStatement, Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import { Schedule, ScheduleExpression } from 'aws-cdk-lib/aws-scheduler'
import type { Construct } from 'constructs'

type ScheduleProps = {
  readonly target: IFunction
  readonly minutes: number
  readonly description: string
  readonly roleDescription: string
}

/**
 * Creates an EventBridge Scheduler schedule that invokes a function at a fixed rate. A failed invocation is not
 * retried, because the next one follows soon.
 */
export function createSchedule(
  scope: Construct,
  id: string,
  { target, minutes, description, roleDescription }: ScheduleProps,
): Schedule {
  const role = new Role(scope, `${id}Role`, {
    assumedBy: new ServicePrincipal('scheduler.amazonaws.com', {
      conditions: { StringEquals: { 'aws:SourceAccount': Stack.of(scope).account } },
    }),
    description: roleDescription,
  })
  role.addToPrincipalPolicy(
    new PolicyStatement({ actions: ['lambda:InvokeFunction'], resources: [target.functionArn] }),
  )

  const schedule = new Schedule(scope, id, {
    description,
    schedule: ScheduleExpression.rate(Duration.minutes(minutes)),
    // Define the target inline, because the CDK's `LambdaInvoke` target would also grant permission to invoke all
    // versions and aliases (`:*`).
    target: {
      bind: () => ({
        arn: target.functionArn,
        role,
        retryPolicy: { maximumRetryAttempts: 0, maximumEventAgeInSeconds: 60 },
      }),
    },
  })

  // A schedule fires as soon as it is created, so deploy the role's policy and the function's async retry settings
  // first.
  schedule.node.addDependency(role, target)
  return schedule
}
