import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { type Around, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/index.ts'
import type { StreamRecord } from '../../../src/testing/lambda-events.ts'
import { OPTION_FORMS } from '../../support/option-forms.ts'

async function start(): Promise<LocalAws> {
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())
  return aws
}

function write({ dynamo: client, outboxTable: tableName, clock }: LocalAws): Promise<unknown> {
  return createOutbox({ client, tableName, clock }).transact({ events: [{ source: 'shop', type: 't', data: {} }] })
}

describe.each(OPTION_FORMS)('with options as %s', (_, form) => {
  const createOptions = () => ({
    name: 'c',
    handlers: [on('t', 'pay', () => {})],
    around: vi.fn<Around>((_event, _ctx, next) => next()),
  })

  it('`deliverTo` uses them', async () => {
    const aws = await start()
    const options = createOptions()
    await aws.deliverTo(form(options))
    await write(aws)
    await aws.idle()
    expect(options.around).toHaveBeenCalledOnce()
  })

  it('`startRelay`, `startSweeper` and `startConsumer` use them', async () => {
    const aws = await start()
    const queue = await aws.createQueue('orders', form({ deadLetter: true }))
    const options = createOptions()
    const faults = vi.fn((records: StreamRecord[]) => records)
    await aws.startRelay(form({ queue, mapping: form({ faults }) }))
    aws.startSweeper(form({ queue }))
    aws.startConsumer(form({ ...options, queue }))
    await write(aws)
    await aws.idle()

    expect(options.around).toHaveBeenCalledOnce()
    expect(faults).toHaveBeenCalled()
    const mapping = form({ timeoutMs: 86_400_000 })
    expect(() => aws.startConsumer({ ...options, queue, mapping })).toThrow('timeoutMs must be at most')
  })

  it('`runHandler` keeps all members of the event', async () => {
    const aws = await start()
    const seen = vi.fn()
    await aws.runHandler(on('t', 'pay', seen), form({ source: 'shop', key: 'a', data: 1 }))
    expect(seen.mock.calls[0]?.[0]).toMatchObject({ source: 'shop', key: 'a', data: 1 })
  })
})

it('`runHandler` rejects a method of the event that only shares the name of a member', async () => {
  class Order {
    data = 1
    key(): void {}
  }
  const handler = on('t', 'pay', () => {})
  await expect((await start()).runHandler(handler, new Order() as never)).rejects.toThrow('key must be text')
})
