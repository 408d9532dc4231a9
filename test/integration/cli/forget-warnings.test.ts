import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createSnsPublisher } from '../../../src/destination/publishers/sns-publisher.ts'
import { pause, resume } from '../../../src/ops/index.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { createFakeTopic } from '../../support/services/fake-topic.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

describe.each([
  ['as text', []],
  ['with --json', ['--json']],
])('%s, `forget`', (_, format) => {
  async function openShop() {
    const mailed: unknown[] = []
    const send = on(
      'order.placed',
      'send',
      ({ key }) => {
        if (key === 'bad') throw new Error('refused')
        mailed.push(key)
      },
      { maxAttempts: 1 },
    )
    const world = await startSystemWithCli(engine.client, {
      mail: { handlers: [send] },
      shop: { handlers: [on('order.placed', 'pay', () => {})] },
    })
    await world.write({ key: 'first', group: 'customer-9' })
    await world.run()

    const forget = async (line: string): Promise<{ code: number; words: string }> => {
      const { code, out, err } = await runCommand(['forget', 'shop', ...line.split(' '), ...format, ...world.where])
      if (format.length === 0 || code === 2) return { code, words: (out + err).replace(/\s+/g, ' ') }

      const { warnings = [], ...result } = JSON.parse(out)
      const words = (JSON.stringify(result) + err).replace(/\s+/g, ' ')
      expect(result).toHaveProperty('events')
      for (const warning of warnings) expect(words).toContain(warning)
      return { code, words }
    }
    return { ...world, mailed, forget }
  }

  it('says once that a group has no timers, even if it finds no event', async () => {
    const { forget } = await openShop()
    for (const [line, code, count] of [
      ['--group customer-9', 0, 1],
      ['--group customer-9 --related --scan --undelivered --yes', 0, 1],
      ['--group unknown', 2, 1],
      ['--group unknown --yes', 1, 1],
      ['first', 0, 0],
      ['first --yes', 0, 0],
    ] as const) {
      const ran = await forget(line)
      expect([ran.code, ran.words.split('a producer wrote without a group').length - 1], line).toEqual([code, count])
    }
  })

  it("exits with 1 for a DLQ's delayed message only if it may be a copy of the event", async () => {
    const { forget, deadLetters, write, run, skip } = await openShop()
    deadLetters.setAttributes({ DelaySeconds: '900' })
    await write({ key: 'bad' })
    await run()
    expect(await forget('first --yes')).toEqual({ code: 0, words: expect.stringContaining('mail-dead.fifo hides 1') })
    expect(await forget('bad --yes')).toEqual({ code: 1, words: expect.stringContaining('a copy may be there') })

    skip(15 * MINUTE)
    expect(await forget('bad --yes')).toEqual({ code: 0, words: expect.not.stringContaining('DelaySeconds') })
  })

  it.each([
    ['k --undelivered', ['first']],
    ['k', ['first', 'k']],
  ])('says that --undelivered stops a paused consumer behind a topic (%s)', async (line, expected) => {
    const { forget, system, clock, queue, mailed, write, run, skip } = await openShop()
    const { dynamo: client, sqs, outboxTable: tableName, consumers } = system
    const topic = createFakeTopic('topic.fifo')
    const shop = createSqsPublisher({ client: sqs, queueUrl: consumers[1]?.queueUrl ?? '' })
    const routes = [{ to: [createSnsPublisher({ client: topic.client, topicArn: topic.topicArn }), shop] }]
    await pause(system, { name: 'mail', by: 'ann' })
    await write({ key: 'k' })
    skip(3 * MINUTE)
    await createSweeper({ client, tableName, routes, clock })()
    for (const { Message = '', MessageGroupId = '', MessageDeduplicationId = '' } of topic.published)
      queue.accept({ MessageBody: Message, MessageGroupId, MessageDeduplicationId })
    await run()

    for (const typed of [line, `${line} --yes`])
      expect((await forget(typed)).words).toMatch(/sent to topic.fifo, .* --undelivered also stops your own consumers/)
    expect((await forget('first --undelivered')).words).not.toContain('also stops')

    await resume(system, { name: 'mail' })
    await run(60 * MINUTE)
    expect(mailed).toEqual(expected)
  })
})

it('warns about a consumer that has never run, and may be behind a topic as well as its own route', async () => {
  const { system, clock, queue, write, skip, where } = await startSystemWithCli(engine.client, {
    mail: { handlers: [on('order.placed', 'send', () => {})] },
  })
  const { client, topicArn } = createFakeTopic('topic.fifo')
  const routes = [
    { source: 'shop', to: createSnsPublisher({ client, topicArn }) },
    { source: 'billing', to: createSqsPublisher({ client: system.sqs, queueUrl: queue.url }) },
  ]
  await write({ key: 'k' })
  skip(3 * MINUTE)
  await createSweeper({ client: system.dynamo, tableName: system.outboxTable, routes, clock })()

  const { out } = await runCommand(['forget', 'shop', 'k', '--undelivered', ...where])
  expect(out.replace(/\s+/g, ' ')).toContain('--undelivered also stops your own consumers')
})
