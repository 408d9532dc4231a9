import { expect, it, vi } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { openPage } from './open-page.ts'

it('the sample script in the command reference redrives the dead letters of one handler', async () => {
  const { aws, open, text } = await openPage('docs/reference/commands.md')
  const [, name = '', handler = ''] = /handler: '([\w-]+)\/([\w-]+)'/.exec(text) ?? []
  const queue = await aws.createQueue('shop', { deadLetter: true })
  vi.stubEnv('QUEUE_URL', queue.url)
  vi.stubEnv('DEAD_LETTER_QUEUE_URL', queue.deadLetterUrl)
  let isFixed = false
  const sendMail = vi.fn(() => {
    if (!isFixed) throw permanentError('no address')
  })
  aws.startConsumer({ queue, name, handlers: [on('order.placed', handler, sendMail)] })
  await aws.startRelay({ queue })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await aws.idle()
  isFixed = true
  const log = vi.spyOn(console, 'log').mockReturnValue()
  await open('redrive-mails.mts')
  await aws.idle()
  expect(log.mock.calls).toEqual([['1 sent again, 0 left']])
  expect(sendMail).toHaveBeenCalledTimes(2)
})
