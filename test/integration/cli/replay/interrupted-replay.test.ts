import { SQSClient } from '@aws-sdk/client-sqs'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { EXIT, runCommand } from '../../../support/command-line.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

it.each([
  ['Ctrl-C', EXIT.interrupted],
  ['an AWS error', EXIT.refused],
])('after %s, a replay with a relative time says how to continue without sending twice', async (_, exitCode) => {
  const counted: unknown[] = []
  const count = on('order.placed', 'count', ({ key }) => void counted.push(key))
  const world = await startSystemWithCli(engine.client, { c: { handlers: [count] } })
  const argv = ['replay', '--source', 'shop', '--handler', 'c/count', '--force', '--yes', ...world.where]
  const keys = Array.from({ length: 12 }, (_, n) => `order-${n}`)
  for (const key of keys) await world.write({ key, group: 'g' })
  await world.run()

  const interrupted = new AbortController()
  const { send } = SQSClient.prototype
  let sends = 0
  const spy = vi.spyOn(SQSClient.prototype, 'send').mockImplementation(function (this: SQSClient, ...args) {
    if (!args[0].constructor.name.startsWith('SendMessage') || ++sends === 1) return send.apply(this, args)
    if (exitCode === EXIT.interrupted) interrupted.abort()
    return Promise.reject(interrupted.signal.reason ?? awsError('AccessDenied'))
  })
  onTestFinished(() => spy.mockRestore())

  const { code, err } = await runCommand([...argv, '--from', '2h'], {}, interrupted.signal)
  spy.mockRestore()
  await world.run()

  const [, from = ''] = /If you run it again, do so with --from (\S+Z)/.exec(err) ?? []
  expect(code).toBe(exitCode)
  expect(from, err).not.toBe('')
  expect(err).not.toContain('you can run it again')
  expect(counted.length).toBeGreaterThan(keys.length)

  expect(await runCommand([...argv, '--from', from])).toMatchObject({ code: EXIT.ok })
  await runCommand([...argv, '--from', from])
  await world.run()

  expect(counted).toEqual([...keys, ...keys])
})
