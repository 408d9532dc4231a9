import { expect, it } from 'vitest'
import { decodeBody } from '../../../src/index.ts'

it('a custom header named `life` is not decoded as the field `life` of an event with a hashed id', () => {
  const body = { specversion: '1.0', id: 'a'.repeat(64), source: 'shop', subject: 'k', type: 't', life: '5' }
  const decoded = decodeBody(JSON.stringify(body))
  expect(decoded.ok && [decoded.event.headers, decoded.event.life]).toEqual([{ life: '5' }, undefined])
})
