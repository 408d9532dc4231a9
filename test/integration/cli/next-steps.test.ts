import { expect, it, onTestFinished, vi } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { connectCommand, runCommand } from '../../support/command-line.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { startSystem } from '../../support/setups/system.ts'

it('the CLI keeps --system and --region in suggested commands', async () => {
  const engine = await startDynamo()
  onTestFinished(engine.stop)
  const pay = on(
    'order.placed',
    'pay',
    ({ key }, { redriven }) => {
      if (key === '1' && !redriven) throw permanentError('refused')
    },
    CONTINUE,
  )
  const world = await startSystem(engine.client, { c: { handlers: [pay] } })
  onTestFinished(world.stop)
  const resources = await connectCommand({
    ...world.system,
    consumers: world.system.consumers.map((one) => ({ ...one, name: 'Payments' })),
  })
  vi.stubEnv('AWS_ENDPOINT_URL', world.sqsEndpoint)
  onTestFinished(() => void vi.unstubAllEnvs())
  const where = '--system Shop/Outbox --region eu-central-1'
  const type = async (line: string) => (await runCommand([...`${line} ${where}`.split(' '), ...resources])).out
  for (const key of ['1', '2']) await world.write({ key, group: 'g' })
  await world.run()

  expect(await type('dead-letters --handler pay')).toContain('Nothing matches, but 1 other event is dead')
  expect(await type('redrive --handler pay')).toContain('Nothing matches')
  expect(await type('status')).toContain(`dead-letters ${where}`)
  expect(await type('pause c --yes')).toContain(`resume c --yes ${where}`)
  const repair = 'replay --source shop --group g --handler c/pay --into Payments --again --force'
  expect(await type('redrive --all --out-of-order')).toMatch(/Later events.*c is paused/s)
  await type('resume c --yes')
  await type(`${repair} --yes`)
  await world.run()
  expect(await type('dead-letters')).toContain(`dynamodb-outbox redrive --all ${where}`)
  await type('redrive --all --yes')
  expect(await type('dead-letters')).toBe('No dead letters.\n')
})
