import { expect, it, onTestFinished, vi } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on, retryLater } from '../../../src/consumer/index.ts'
import { connectCommand, runCommand } from '../../support/command-line.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { startSystem } from '../../support/setups/system.ts'

it('`discard --all` reports the events it skips, and the flag that would include them', async () => {
  const engine = await startDynamo()
  onTestFinished(engine.stop)
  const handle = ({ key }: { readonly key?: string }): void => {
    throw key === 'waits' ? retryLater({ seconds: 3600 }) : permanentError('refused')
  }
  const hold = on('order.placed', 'hold', (event) => event.group === 'held' && handle(event), { onDeadLetter: 'hold' })
  const pay = on('order.placed', 'pay', (event) => event.group !== 'held' && handle(event), CONTINUE)
  const world = await startSystem(engine.client, { c: { handlers: [hold, pay] } })
  onTestFinished(world.stop)
  const resources = await connectCommand(world.system)
  onTestFinished(() => void vi.unstubAllEnvs())
  const type = async (line: string): Promise<string> => {
    const { code, out } = await runCommand([...line.split(' '), ...resources])
    return `${out.replace(/\s+/g, ' ')}exit ${code}`
  }
  for (const key of ['1', '2', '3']) await world.write({ key, group: 'held' })
  const [dead, waiting] = [await world.write({ key: '4', group: 'g' }), await world.write({ key: 'waits', group: 'g' })]
  await world.run()

  expect(await type('redrive --handler c/pay --out-of-order --yes')).toMatch(
    new RegExp(`! ${dead} goes to the end of its group, behind ${waiting}, which is waiting in c/pay.*exit 0`),
  )
  expect(await type('dead-letters --each')).toMatch(/ redriven .*1 was redriven, and has not run yet/)
  expect(await type(`show ${dead}`)).toMatch(/handler c\/pay status redriven since /)
  const plan = await type('discard --all --reason test')
  expect(plan).toMatch(/1 dead letter would be discarded\. .*c\/hold: 1 dead .*exit 0/)
  expect(plan).toContain('Left alone in c/hold: 2 parked events. To discard them too, add --parked.')
  expect(plan).toContain('Left alone in c/pay: 1 redriven event. To discard it too, add --retrying.')
  expect(await type('discard --handler c/pay --retrying --reason test')).toContain('c/pay: 1 redriven, 1 waiting')
  expect(await type('discard --all --reason test --yes')).toContain('1 held group continues.')
  expect(await type('discard --all --parked --reason test --yes')).toMatch(
    /^2 parked events discarded.*c\/hold │ discarded │.*exit 0/,
  )
})
