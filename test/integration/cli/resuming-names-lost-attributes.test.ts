import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const WARNING = '! The message attribute a10 is left out.'

/** A dead letter, and behind it a parked event whose message has ten attributes. */
async function blockedGroup() {
  const handled: unknown[] = []
  const pay = ({ data }: { data: unknown }) => {
    if (data === 'bad') throw new Error('refused')
    handled.push(data)
  }
  const world = await startSystemWithCli(engine.client, {
    shop: { handlers: [on('order.placed', 'pay', pay, { maxAttempts: 1, onDeadLetter: 'hold' })] },
  })
  const dead = await world.write({ group: 'ann', data: 'bad' })
  await world.run()
  await world.write({ group: 'ann', data: 'good' })
  await world.relayPending()
  const [next] = world.queue.receive(1)
  world.queue.delete(next?.handle ?? '')
  const names = Array.from({ length: 10 }, (_, n) => `a${n + 1}`)
  world.queue.accept({
    MessageBody: next?.body ?? '',
    MessageGroupId: next?.groupId ?? '',
    MessageDeduplicationId: 'with-attributes',
    MessageAttributes: Object.fromEntries(names.map((name) => [name, { DataType: 'String', StringValue: 'secret' }])),
  })
  await world.run()
  expect(handled).toEqual([])
  return async (...args: string[]) => {
    const ran = await runCommand([...args, dead, '--yes', '--reason', 'a test', ...world.where])
    await world.run()
    expect(ran.code).toEqual(EXIT.ok)
    expect(handled).toEqual(['good'])
    expect(ran.out + ran.err).not.toContain('secret')
    return ran
  }
}

describe.each(['forget', 'discard'])('when `%s` resumes a group', (command) => {
  it('names the tenth attribute of the next message', async () => {
    const run = await blockedGroup()
    const { out, err } = await run(command)
    expect(out).toContain(WARNING)
    expect(out.match(/left out/g)).toHaveLength(1)
    expect(err).not.toContain(WARNING)
  })
})

it('`forget --json` warns on stderr', async () => {
  const run = await blockedGroup()
  const { out, err } = await run('forget', '--json')
  expect(JSON.parse(out)).toMatchObject({ row: 'forgotten' })
  expect(err).toContain(WARNING)
})
