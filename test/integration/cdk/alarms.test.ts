import { Duration } from 'aws-cdk-lib'
import { Match, type Template } from 'aws-cdk-lib/assertions'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { beforeAll, describe, expect, it } from 'vitest'
import { type OutboxConsumerProps, TransactionalOutbox } from '../../../cdk/index.ts'
import { METRICS, METRICS_NAMESPACE } from '../../../src/base/telemetry.ts'
import { type Resource, resourcesOf, someFunction, synthesise, textOf } from '../../support/cdk/cdk.ts'
import { WATCHED_ALARMS } from '../../support/cdk/watched-alarms.ts'
import { proves } from '../../support/project/cases.ts'

const withCauses = (causes: boolean) =>
  synthesise((stack) => {
    const topic = new Topic(stack, 'Pager')
    const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: { topic, causes } })
    outbox.addConsumer('Orders', { handler: someFunction(stack), consumerName: 'shop' })
  })

let template: Template
let byDefault: Readonly<Record<string, Resource>>
let alarms: Readonly<Record<string, Resource>>
beforeAll(() => {
  template = withCauses(false)
  byDefault = resourcesOf(template, 'AWS::CloudWatch::Alarm')
  alarms = resourcesOf(withCauses(true), 'AWS::CloudWatch::Alarm')
})

type Dimensions = readonly { readonly Name: string; readonly Value: unknown }[]
type Query = {
  readonly Expression?: string
  readonly MetricStat?: { readonly Metric: Readonly<Record<string, unknown>>; readonly Period: number }
}

const metricOf = (metric: Readonly<Record<string, unknown>>) => {
  const dimensions = (metric['Dimensions'] as Dimensions).map(({ Name, Value }) => `${Name}=${textOf(Value)}`)
  return `${metric['Namespace']} ${metric['MetricName']}{${dimensions.join(' ')}}`
}

/**
 * Formats an alarm's condition as one line: metric and dimensions, statistic, threshold, datapoints, period, and how
 * missing data is treated.
 */
function conditionOf({ Properties: p }: Resource): string {
  const queries = p['Metrics'] as readonly Query[] | undefined
  const of = queries?.map(({ Expression, MetricStat }) => Expression ?? metricOf(MetricStat?.Metric ?? {})).join(', ')
  const period = p['Period'] ?? queries?.find(({ MetricStat }) => MetricStat)?.MetricStat?.Period
  const comparison = p['ComparisonOperator'] === 'LessThanThreshold' ? '<' : '>='
  return (
    `${of ?? `${metricOf(p)} ${p['Statistic']}`} ${comparison} ${p['Threshold']}, ` +
    `${p['DatapointsToAlarm']}/${p['EvaluationPeriods']} of ${period} s, missing ${p['TreatMissingData']}`
  )
}

const conditions = (of: Readonly<Record<string, Resource>>) =>
  Object.entries(of).map(([id, alarm]) => `${id.replace('Alarms', ' ')}: ${conditionOf(alarm)}\n`)

describe('the CloudWatch alarms', () => {
  it('have the conditions recorded in the snapshot alarms.txt', proves('oldest-pending-age'), async () => {
    const effects = conditions(byDefault)
    const causes = conditions(alarms).filter((condition) => !effects.includes(condition))
    expect(effects.length + causes.length).toBe(Object.keys(alarms).length)
    const text = `By default:\n\n${effects.join('')}\nOnly with \`causes\`:\n\n${causes.join('')}`
    await expect(text).toMatchFileSnapshot('alarms.txt')
  })

  it.each(WATCHED_ALARMS)('cause no synthesis error in an app with %s', (_, synthesize) => {
    expect(() => synthesize(TransactionalOutbox)).not.toThrow()
  })

  it('warm up for longer than their window if missing data would fire them, and otherwise not at all', () => {
    const warming = Object.entries(alarms).filter(([, { Properties }]) => 'WarmUpConfiguration' in Properties)
    expect(warming.map(([id, { Properties }]) => [id, Properties['WarmUpConfiguration']])).toEqual([
      ['OutboxAlarmsSweeperNotRun', { WarmUpPeriodDurationInMinutes: 25 }],
      ['OutboxAlarmsVerifierLate', { WarmUpPeriodDurationInMinutes: 135 }],
      ['OutboxAlarmsRelayMappingStopped', { WarmUpPeriodDurationInMinutes: 30 }],
      ['OutboxOrdersAlarmsHandlerMappingStopped', { WarmUpPeriodDurationInMinutes: 30 }],
    ])
  })

  it('notify the SNS topic on both ALARM and OK', () => {
    for (const { Properties } of Object.values(alarms)) {
      expect(textOf(Properties['AlarmActions'])).toBe('Pager')
      expect(Properties['OKActions']).toEqual(Properties['AlarmActions'])
    }
  })

  it('have a short description that names the command to run next', () => {
    for (const { Properties } of Object.values(alarms)) {
      const text = textOf(Properties['AlarmDescription'])
      expect(text).toMatch(/^[A-Z].+\. Next: (dynamodb-outbox [a-z-]+|aws [a-z]+ [a-z-]+)/)
      // Leaves a margin below CloudWatch's limit of 1,024, because names resolved at deploy time may be 100 characters
      // longer than their placeholders.
      expect(text.length).toBeLessThan(800)
    }
  })

  it.each([
    ['OutboxAlarmsOldestPending', /Next: dynamodb-outbox status /],
    ['OutboxAlarmsNewDeadRows', /Next: dynamodb-outbox dead-letters --handler relay --handler worker /],
    ['OutboxAlarmsDeadRows', /Next: dynamodb-outbox dead-letters --handler relay --handler worker /],
    ['OutboxOrdersAlarmsOldestMessage', /no message is in flight.*; dynamodb-outbox doctor /],
    ['OutboxOrdersAlarmsNewDeadLetters', /^(?!.*14 days).*two rare kinds/],
    ['OutboxOrdersAlarmsDeadLetters', /^(?!.*14 days).*two rare kinds/],
  ])('give the advice that fits: %s', (id, advice) => {
    expect(textOf(alarms[id]?.Properties['AlarmDescription'])).toMatch(advice)
  })

  it('suggest CLI commands in their descriptions, with --system and --region already filled in', () => {
    for (const { Properties } of Object.values(alarms))
      for (const command of textOf(Properties['AlarmDescription']).split(' Next: ')[1]?.split('; ') ?? [''])
        expect(command).toMatch(
          /^(dynamodb-outbox .* --system \/dynamodb-outbox\/AWS::StackName\/Outbox(\.Orders)?|aws .*) --region \S+$/,
        )
  })

  it("use the outbox's SNS topic unless a consumer sets its own topic", () => {
    const other = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: { topic: new Topic(stack, 'Pager') } })
      const consumer = (id: string, own: OutboxConsumerProps['alarms'] & {}) =>
        outbox.addConsumer(id, { handler: someFunction(stack, `${id}Handler`), alarms: own })
      outbox.addConsumer('Plain', { handler: someFunction(stack) })
      consumer('Slow', { oldestMessage: Duration.hours(1) })
      consumer('Team', { topic: new Topic(stack, 'TeamPager') })
      consumer('Silent', false)
    })
    const notified = Object.entries(resourcesOf(other, 'AWS::CloudWatch::Alarm')).map(
      ([id, { Properties }]) => `${id.replace(/Alarms.*/, '')} ${textOf(Properties['AlarmActions'])}`,
    )
    const expected = ['Outbox Pager', 'OutboxPlain Pager', 'OutboxSlow Pager', 'OutboxTeam TeamPager']
    expect([...new Set(notified)].sort()).toEqual(expected)
  })

  it('use custom `oldestPending` and `oldestMessage` thresholds', () => {
    const other = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: { oldestPending: Duration.minutes(30) } })
      outbox.addConsumer('Orders', { handler: someFunction(stack), alarms: { oldestMessage: Duration.hours(1) } })
    })
    const limits = { OldestPendingMs: 1_800_000, ApproximateAgeOfOldestMessage: 3600 }
    for (const [MetricName, Threshold] of Object.entries(limits)) {
      const alarm = { MetricName, Threshold, AlarmActions: Match.absent() }
      other.hasResourceProperties('AWS::CloudWatch::Alarm', alarm)
    }
  })

  it.each([
    ['90 seconds', 90, Duration.seconds(90)],
    ['150 seconds', 150, Duration.minutes(2.5)],
    ['1.5 seconds', 1.5, Duration.millis(1500)],
    ['2 minutes', 120, Duration.seconds(120)],
  ])('accept a threshold of %s', (text, seconds, oldest) => {
    const other = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: { oldestPending: oldest } })
      outbox.addConsumer('Orders', { handler: someFunction(stack), fifo: false, alarms: { oldestMessage: oldest } })
    })

    const all = Object.values(resourcesOf(other, 'AWS::CloudWatch::Alarm')).map(({ Properties }) => Properties)
    const limits = { OldestPendingMs: seconds * 1000, ApproximateAgeOfOldestMessage: seconds }
    for (const [name, threshold] of Object.entries(limits)) {
      const alarm = all.find(({ MetricName }) => MetricName === name)
      expect(alarm?.['Threshold']).toBe(threshold)
      expect(textOf(alarm?.['AlarmDescription'])).toContain(` for ${text}`)
    }
  })
})

type Widget = {
  readonly x: number
  readonly y: number
  readonly properties: { readonly title: string; readonly metrics: readonly (readonly unknown[])[] }
}

describe('the dashboard', () => {
  const widgets = (): readonly Widget[] => {
    const [dashboard] = Object.values(resourcesOf(template, 'AWS::CloudWatch::Dashboard'))
    return JSON.parse(textOf(dashboard?.Properties['DashboardBody'])).widgets
  }

  it('arranges its widgets from left to right in the order in which events flow', () => {
    const columns = [0, 6, 12, 18].map((x) => widgets().filter((widget) => widget.x === x))
    expect(columns.map((column) => column.map(({ properties }) => properties.title))).toEqual([
      ['1 Rows: pending', '1 Rows: dead', '1 Table: throttled'],
      ['2 Relay: events', '2 Relay: function'],
      ['3 Destinations: entries', '3 Orders: queue', 'Orders: dead letters'],
      ['Sweeper', '4 Orders: function', 'Orders: ledger throttled', 'Orders: outcomes'],
    ])
    for (const column of columns) expect(new Set(column.map(({ y }) => y)).size).toBe(column.length)
  })

  it('uses the same metric names and dimensions that the Lambda functions emit', () => {
    const names = new Set(Object.values(METRICS).map(({ name }) => name as string))
    const own = widgets()
      .flatMap(({ properties }) => properties.metrics)
      .filter(([namespace]) => namespace === METRICS_NAMESPACE)
    expect(own.length).toBeGreaterThan(12)
    for (const [, name, ...dimensions] of own) {
      expect(names).toContain(name)
      const text = dimensions.filter((part) => typeof part === 'string').join(' ')
      expect(text).toMatch(/^Table OutboxTable service outbox$|^Table OutboxOrdersLedger service shop$/)
    }
  })
})
