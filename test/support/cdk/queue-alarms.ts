import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { App, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { OutboxConsumer, type OutboxConsumerProps } from '../../../cdk/index.ts'
import { resourceOf, someFunction } from './cdk.ts'

export type Alarm = {
  readonly MetricName?: string
  readonly Metrics?: readonly {
    readonly Id: string
    readonly Expression?: string
    readonly MetricStat?: { readonly Metric: { readonly MetricName: string } }
  }[]
  readonly Threshold: number
  readonly EvaluationPeriods: number
  readonly DatapointsToAlarm: number
}

/** The metrics of a queue by their names, for each period of 5 minutes, the oldest first. */
export type Periods = readonly Readonly<Record<string, number | undefined>>[]

export function consumerAlarm(name: string, props: Omit<OutboxConsumerProps, 'handler'>): Alarm {
  const outdir = mkdtempSync(join(tmpdir(), 'outbox-alarm-'))
  try {
    const stack = new Stack(new App({ outdir, builtinCloudFormationValidation: false }), 'Stack')
    new OutboxConsumer(stack, 'Shop', { handler: someFunction(stack), ...props })
    return resourceOf(Template.fromStack(stack), 'AWS::CloudWatch::Alarm', name).Properties as Alarm
  } finally {
    rmSync(outdir, { recursive: true })
  }
}

/** Evaluates a synthesized alarm whose missing data does not breach. Its math may have only `FILL` and arithmetic. */
export function goesOff(alarm: Alarm, periods: Periods): boolean {
  const { MetricName = '', Metrics = [], Threshold, EvaluationPeriods, DatapointsToAlarm } = alarm
  const expression = Metrics.find(({ Expression }) => Expression)?.Expression
  const valueIn = (values: Periods[number]): number | undefined => {
    if (expression === undefined) return values[MetricName]
    const filled = expression.replace(/FILL\((\w+), 0\)/g, (_, id) =>
      String(values[Metrics.find(({ Id }) => Id === id)?.MetricStat?.Metric.MetricName ?? ''] ?? 0),
    )
    return new Function(`return ${filled}`)()
  }
  const last = periods.slice(-EvaluationPeriods).map(valueIn)
  return last.filter((value) => value !== undefined && value >= Threshold).length >= DatapointsToAlarm
}
