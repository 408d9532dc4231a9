import { expect, it } from 'vitest'
import { type Handler, on, permanentError } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { quotedIn, readSection } from '../../support/project/pages.ts'
import { openDrill } from './drill.ts'
import { openShell } from './paste.ts'

/* Pastes the blocks of CHANGELOG.md, which find the events that one part of a split handler has missed. */

const CHANGELOG = await readSection('CHANGELOG.md')
const BLOCKS = Array.from(CHANGELOG.matchAll(/^```sh\n(.*?)^```$/gms), ([, block = '']) => block)
const [MOVED = '', KEPT_NAME = '', ...UNPLAYED] = BLOCKS

it('the changelog has no block that these drills leave out', () => {
  expect(UNPLAYED).toEqual([])
})

it.each([
  { part: 'send-mail', block: MOVED, flags: '--as shop/send-mail --force' },
  { part: 'notify', block: KEPT_NAME, flags: '' },
])('after a split into $part and send-sms, that one gets only what it has missed', async ({ part, block, flags }) => {
  const runs: string[] = []
  const handler = (name: string): Handler => on('order.shipped', name, ({ key }) => void runs.push(`${name} ${key}`))
  const failing = on('order.shipped', 'notify', ({ key }) => {
    if (key === 'dead') throw permanentError('refused')
  })
  const drill = await openDrill({ shop: { handlers: [failing] } })
  for (const key of ['done', 'dead', 'parked']) await drill.write({ type: 'order.shipped', key, group: 'g' })
  await drill.run(MINUTE)
  await drill.run(MINUTE)

  const parts = { handlers: [handler(part), handler('send-sms')] }
  drill.deployRoutes(parts)
  drill.deploy(parts)
  const splitAt = `${new Date(drill.clock.now()).toISOString().slice(0, 19)}Z`
  await drill.write({ type: 'order.shipped', key: 'later' })
  await drill.run(MINUTE)
  await drill.type(`redrive --handler shop/notify ${flags} --yes`)
  await drill.run(10 * MINUTE)
  expect(runs.splice(0).sort()).toEqual([`${part} dead`, `${part} later`, `${part} parked`, 'send-sms later'])

  const { paste } = await openShell(drill)
  const { words } = await paste(`{ ${block.replaceAll('2027-01-15T08:00:00Z', splitAt)} } > ids.txt`)
  const replay = quotedIn(CHANGELOG, 'replay <ids>').replace('<ids>', '$(cat ids.txt)').replace('<part>', 'send-sms')
  expect(await paste(`npx dynamodb-outbox ${replay} --yes`), words).toMatchObject({ code: 0 })
  await drill.run(MINUTE)
  expect(runs).toEqual(['send-sms dead', 'send-sms parked'])
})
