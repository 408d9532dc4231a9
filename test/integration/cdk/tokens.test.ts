import { CfnParameter, Duration } from 'aws-cdk-lib'
import { describe, expect, it } from 'vitest'
import { type AddConsumerProps, TransactionalOutbox, type TransactionalOutboxProps } from '../../../cdk/index.ts'
import { someFunction, synthesise } from '../../support/cdk/cdk.ts'

type Props = { readonly outbox?: TransactionalOutboxProps; readonly consumer?: Omit<AddConsumerProps, 'handler'> }

const OTHER_UNITS = ['millis', 'minutes', 'hours', 'days'] as const
const TEMPORAL = Temporal.Duration.from({ days: 7 }) as never

function templateWith(propsOf: (token: number) => Props): string {
  const template = synthesise((stack) => {
    const { outbox, consumer } = propsOf(new CfnParameter(stack, 'Amount', { type: 'Number' }).valueAsNumber)
    new TransactionalOutbox(stack, 'Outbox', outbox).addConsumer('Mail', { handler: someFunction(stack), ...consumer })
  })
  return JSON.stringify(template.toJSON())
}

function refusal(prop: string): Error {
  const message = expect.stringContaining(`${prop} must be known at synthesis`)
  return expect.objectContaining({ code: 'INVALID_SETTING', message })
}

it.each<[string, (value: number) => Props]>([
  ['Outbox: reservedConcurrency', (reservedConcurrency) => ({ outbox: { reservedConcurrency } })],
  ['Mail: batchSize', (batchSize) => ({ consumer: { batchSize } })],
])('%s rejects a token by name, and accepts a known value', (prop, propsOf) => {
  expect(() => templateWith(propsOf)).toThrow(refusal(prop))
  expect(() => templateWith(() => propsOf(5))).not.toThrow()
})

describe.each<[string, Duration, (value: Duration) => Props]>([
  ['Outbox: keepRelayed', Duration.days(7), (keepRelayed) => ({ outbox: { keepRelayed } })],
  ['Outbox: maxBatchingWindow', Duration.seconds(1), (maxBatchingWindow) => ({ outbox: { maxBatchingWindow } })],
  ['Outbox: alarms.oldestPending', Duration.hours(1), (oldestPending) => ({ outbox: { alarms: { oldestPending } } })],
  ['Mail: ledgerRetention', Duration.days(60), (ledgerRetention) => ({ consumer: { ledgerRetention } })],
  ['Mail: visibilityTimeout', Duration.hours(1), (visibilityTimeout) => ({ consumer: { visibilityTimeout } })],
  ['Mail: alarms.oldestMessage', Duration.hours(1), (oldestMessage) => ({ consumer: { alarms: { oldestMessage } } })],
])('%s', (prop, known, propsOf) => {
  it.each(['seconds', ...OTHER_UNITS] as const)('rejects a token in %s by name', (unit) => {
    expect(() => templateWith((token) => propsOf(Duration[unit](token)))).toThrow(refusal(prop))
  })

  it('rejects a Temporal.Duration by name', () => {
    expect(() => templateWith(() => propsOf(TEMPORAL))).toThrow(`${prop} cannot be a Date or a Temporal value`)
  })

  it('accepts a known value', () => {
    expect(() => templateWith(() => propsOf(known))).not.toThrow()
  })
})

it('retentionPeriod rejects a Temporal.Duration by name', () => {
  expect(() => templateWith(() => ({ consumer: { retentionPeriod: TEMPORAL } }))).toThrow('retentionPeriod cannot be')
})

it.each(OTHER_UNITS)('retentionPeriod rejects a token in %s, and names the unit that works', (unit) => {
  expect(() => templateWith((token) => ({ consumer: { retentionPeriod: Duration[unit](token) } }))).toThrow(
    /retentionPeriod must be known at synthesis.*Duration\.seconds/,
  )
})

it.each<[string, (token: number) => Props]>([
  ['MemorySize', (memorySize) => ({ outbox: { memorySize } })],
  ['RetentionInDays', (logRetention) => ({ outbox: { logRetention } })],
  ['MaximumConcurrency', (maxConcurrency) => ({ consumer: { maxConcurrency } })],
  ['MessageRetentionPeriod', (token) => ({ consumer: { retentionPeriod: Duration.seconds(token) } })],
])('a token reaches %s in the template', (property, propsOf) => {
  expect(templateWith(propsOf)).toContain(`"${property}":{"Ref":"Amount"}`)
})
