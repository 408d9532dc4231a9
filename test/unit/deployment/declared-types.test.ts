import { expect, it } from 'vitest'
import { declaredDecodeFirst, declaredHash } from '../../../src/deployment/declared-types.ts'

function optionalFields(length: number) {
  const handlers = Array.from({ length }, (_, n) => ({ name: `handler-number-${n}`, types: ['order.placed'] }))
  const outline = { name: 'shop', handlers, ignore: [], decodeFirst: true as const }
  return [declaredDecodeFirst(outline), declaredHash(outline)]
}

it("a consumer's SSM parameter omits optional fields when it nears the size limit", () => {
  expect(optionalFields(100)).toEqual([true, expect.any(String)])
  expect(optionalFields(140)).toEqual([undefined, undefined])
})
