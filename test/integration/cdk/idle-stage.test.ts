import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { PRICES } from '../../lab/bench/bill.ts'
import { perMonth } from '../../lab/bench/simulated/dollars.ts'
import { wiringOf } from '../../lab/bench/simulated/wiring.ts'
import { resourcesOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { readSection } from '../../support/project/pages.ts'

const IDLE = { metrics: false, alarms: false, dashboard: false } as const

const stage = (props: object, consumer: object = {}) =>
  synthesise((stack) => {
    new TransactionalOutbox(stack, 'Outbox', props).addConsumer('Consumer', {
      handler: someFunction(stack, 'ConsumerFunction', { environment: { STAGE: 'branch' } }),
      ...consumer,
    })
  })

const settings = (template: ReturnType<typeof stage>) => ({
  silent: Object.entries(resourcesOf(template, 'AWS::Lambda::Function'))
    .filter(([, function_]) => JSON.stringify(function_).includes('"POWERTOOLS_METRICS_DISABLED":"true"'))
    .map(([id]) => id),
  counting: Object.values(resourcesOf(template, 'AWS::Lambda::EventSourceMapping')).filter((mapping) =>
    JSON.stringify(mapping).includes('EventCount'),
  ).length,
})

it('an idle outbox without metrics, alarms and dashboard costs $1.31 a month, instead of $7.71', async () => {
  const price = (props: object) => perMonth({ wiring: wiringOf(stage(props).toJSON()['Resources']) }, 0, 15)
  const [idle, usual] = [await price(IDLE), await price({})]
  expect(idle.parts).toMatchObject({ dashboard: 0, metrics: 0, alarms: 0 })
  expect(idle.total).toBeCloseTo(1.31, 1)
  expect(usual.total).toBeCloseTo(7.71, 1)
})

it('the manual has the price of `causes: true`, for the outbox and for each consumer', async () => {
  const metricsOf = (props: object, consumer?: object) => wiringOf(stage(props, consumer).toJSON()['Resources']).alarms
  const causes = { alarms: { causes: true } }
  const consumer = metricsOf({}, causes) - metricsOf({})
  const outbox = metricsOf(causes) - metricsOf({}, causes)
  const usd = (metrics: number) => (metrics * PRICES.alarmMonth).toFixed(2)

  expect(await readSection('docs/reference/performance.md#what-an-idle-outbox-costs')).toContain(
    `${outbox} more metrics for the outbox, and ${consumer} for each consumer | ${usd(outbox)}, and ${usd(consumer)} for each consumer |`,
  )
})

it("`metrics: false` disables the outbox's metrics, but keeps those that a consumer's alarms need", () => {
  const silent = ['OutboxRelay', 'OutboxSweeper']
  expect(settings(stage({ ...IDLE, verify: true }))).toEqual({ silent: [...silent, 'OutboxVerifier'], counting: 0 })
  expect(settings(stage(IDLE, { alarms: { causes: true } }))).toEqual({ silent, counting: 1 })
  expect(settings(stage({ alarms: false, dashboard: false }))).toEqual({ silent: [], counting: 2 })
})

it('`metrics: false` requires `alarms: false`', () => {
  expect(() => stage({ metrics: false })).toThrow('metrics: false needs alarms: false')
})
