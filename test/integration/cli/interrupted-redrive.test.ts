import { SQSClient } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/consumer/index.ts'
import { connectCommand, EXIT, runCommand } from '../../support/command-line.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { startSystem } from '../../support/setups/system.ts'

it('a redrive whose send is cut off after Ctrl-C says so, and a second run finishes it', async () => {
  const engine = await startDynamo()
  onTestFinished(engine.stop)
  let isFixed = false
  const paid: unknown[] = []
  const pay = on(
    'order.placed',
    'pay',
    ({ key }) => {
      if (!isFixed) throw permanentError('refused')
      paid.push(key)
    },
    CONTINUE,
  )
  const world = await startSystem(engine.client, { c: { handlers: [pay] } })
  onTestFinished(world.stop)
  const argv = ['redrive', '--all', '--yes', ...(await connectCommand(world.system))]
  onTestFinished(() => void vi.unstubAllEnvs().restoreAllMocks())
  for (const key of ['1', '2', '3']) await world.write({ key, group: 'g' })
  await world.run()
  isFixed = true

  const interrupted = new AbortController()
  const { send } = SQSClient.prototype
  let sends = 0
  const spy = vi.spyOn(SQSClient.prototype, 'send').mockImplementation(function (this: SQSClient, ...args) {
    if (!args[0].constructor.name.startsWith('SendMessage') || ++sends === 1) return send.apply(this, args)
    interrupted.abort()
    return Promise.reject(interrupted.signal.reason)
  })
  const { code, err } = await runCommand(argv, {}, interrupted.signal)
  expect(code).toBe(EXIT.interrupted)
  expect(err).toContain('Stopped before the command had finished.')

  spy.mockRestore()
  expect(await runCommand(argv)).toMatchObject({ code: EXIT.ok })
  await world.run()
  expect(paid).toEqual(['1', '2', '3'])
})
