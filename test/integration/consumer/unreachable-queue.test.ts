import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'

it('a consumer that cannot hide its batches handles them, and warns once', async () => {
  const kit = createConsumerKit({ handlers: [on('order.placed', 'ship', () => {})] })
  const warnings = () => kit.lines.filter(({ level }) => level === 'warn').map(({ message }) => message)
  await kit.send({ n: 1 })
  await kit.invoke()
  expect(warnings()).toEqual([])

  const cutOff = kit.consumerWith({ queue: { ...kit.options.queue, setVisibility: async () => ['failed'] } })
  for (const n of [2, 3]) {
    await kit.send({ n })
    expect(await kit.invoke(10, cutOff)).toMatchObject({ received: 1, kept: 0 })
  }
  expect(warnings()).toEqual([expect.stringContaining('check that the function can reach SQS')])
})
