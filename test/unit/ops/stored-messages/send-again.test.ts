import { expect, it } from 'vitest'
import { decodeRerun, encodeRerun, RERUN_ATTRIBUTE, type Rerun } from '../../../../src/event/codec.ts'
import { messageFromLetter } from '../../../../src/ops/stored-messages/send-again.ts'

const forPay = { id: 'event', round: 1, handlers: ['c/pay'] }
const unparsed = { id: 'message', round: 2, handlers: ['c/-'] }

it.each<[string, Rerun, Rerun, 'stored' | 'new']>([
  ['an unparsable redrive', forPay, unparsed, 'stored'],
  ['an unparsable redrive that was meant for all handlers', { ...unparsed, id: 'older', round: 1 }, unparsed, 'new'],
  ['a redrive that was parsed, and had no handler', forPay, { ...unparsed, id: 'event' }, 'new'],
  ["a handler's dead letter that has its message's id", forPay, { ...unparsed, handlers: ['c/pay'] }, 'new'],
])('chooses the handlers and the round for %s', (_, stored, rerun, expected) => {
  const attributes = { [RERUN_ATTRIBUTE]: { dataType: 'String', stringValue: encodeRerun(stored) } }
  const letter = { body: 'a', groupId: 'g', messageId: 'message', queueArn: 'arn', sentAt: 0, attributes }
  const { MessageAttributes } = messageFromLetter(letter, rerun, 'http://sqs.invalid/1/c.fifo', 'deduplication')
  const sent = decodeRerun(MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
  expect(sent).toMatchObject(expected === 'stored' ? stored : rerun)
})
