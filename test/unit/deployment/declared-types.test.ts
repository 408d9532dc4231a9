import { expect, it } from 'vitest'
import { declaredDecodeFirst, declaredHash } from '../../../src/deployment/declared-types.ts'

function optionalFields(length: number) {
  const handlers = Array.from({ length }, (_, n) => ({ name: `handler-number-${n}`, types: ['order.placed'] }))
  const outline = { name: 'shop', handlers, ignore: [], decodeFirst: true as const }
  return [declaredDecodeFirst(outline), declaredHash(outline)]
}

it("the SSM parameter that describes a consumer omits optional fields when it is close to SSM's size limit", () => {
  expect(optionalFields(100)).toEqual([true, expect.any(String)])
  expect(optionalFields(140)).toEqual([undefined, undefined])
})
