import { describe, expect, it } from 'vitest'
import { outgoingMessage } from '../../../src/destination/destinations.ts'
import { sha256 } from '../../../src/event/event.ts'
import { type PendingRow, parseRow } from '../../../src/table/read-row.ts'
import { eventId } from '../../support/identity.ts'
import { orderedRow, REGION, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'

function messageOf(image: Parameters<typeof parseRow>[0]) {
  const reading = parseRow(image, new Set([REGION]))
  if (reading.kind !== 'pending') throw new Error(reading.kind)
  return outgoingMessage(reading.row satisfies PendingRow)
}

describe('building the SQS message for an event', () => {
  it(
    'derives the deduplication id from the event id and the redrive count',
    proves('ids-on-every-path', 'redrive-within-dedup'),
    () => {
      const { deduplicationId } = messageOf(unorderedRow('k'))
      expect(deduplicationId).toBe(eventId({ source: 'shop', key: 'k' }))
      expect(messageOf(unorderedRow('k', { redrives: 1 })).deduplicationId).toBe(`${deduplicationId}-r1`)
      expect(messageOf(unorderedRow('k', { redrives: 12 })).deduplicationId).toBe(`${deduplicationId}-r12`)
    },
  )

  it('uses the event id as the MessageGroupId of an ungrouped event', () => {
    const { groupId, deduplicationId } = messageOf(unorderedRow('k'))
    expect(groupId).toBe(deduplicationId)
    expect(messageOf(unorderedRow('k', { redrives: 1 })).groupId).toBe(groupId)
  })

  it('hashes a MessageGroupId that would exceed 128 characters', () => {
    const fits = 'g'.repeat(123)
    expect(messageOf(orderedRow(fits, 1)).groupId).toBe(`shop/${fits}`)
    expect(messageOf(orderedRow(`${fits}g`, 1)).groupId).toBe(`h-${sha256(`shop/${fits}g`)}`)
  })

  it('hashes a group name that contains characters that SQS would reject', () => {
    expect(messageOf(orderedRow('größe 1', 1, { extra: { v: undefined } })).groupId).toBe(`h-${sha256('shop/größe 1')}`)
  })
})
