import { expect, it } from 'vitest'
import { stopReason } from '../../../src/base/stop-reason.ts'
import { begunAmong, NO_NAMES, releaseAllCommand } from '../../../src/ops/holds/release-advice.ts'
import { IF_RENAMED } from '../../../src/ops/status/planned-notes.ts'

it('the redrive for many held groups leaves out a dead letter that another name began', () => {
  const letters = [...'abcdefg'].map((id) => ({ id, handler: 'shop/charge', since: 0 }))
  const holds = letters.map((letter) => ({ ...letter, parked: 0, handlers: [] }))
  const commandIf = (firstReason: string) => {
    const items = letters.map((letter, n) => ({
      ...letter,
      where: 'message' as const,
      reason: n === 0 ? firstReason : 'down',
    }))
    return releaseAllCommand(holds, NO_NAMES, items)
  }
  expect(commandIf('down')).toBe('redrive --handler shop/charge')
  expect(commandIf(stopReason(['shop/bill'], []))).toBe('redrive b c d e f')
})

it('a dead letter that another name began needs no look-up once it is redriven', () => {
  const letter = { handler: 'shop/charge', since: 0, where: 'message' as const, reason: stopReason(['shop/bill'], []) }
  const items = [
    { ...letter, id: 'a' },
    { ...letter, id: 'b', redriven: true as const },
  ]
  expect([...begunAmong(items)]).toEqual(['a'])
})

it('the advice for late retries names the steps for a split', () => {
  expect(IF_RENAMED).toContain('"Split a handler"')
})
