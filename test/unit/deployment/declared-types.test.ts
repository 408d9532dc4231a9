import { expect, it } from 'vitest'
import { declareHandlers } from '../../../src/deployment/declared-types.ts'

function optionalFields(length: number) {
  const handlers = Array.from({ length }, (_, n) => ({ name: `handler-number-${n}`, types: ['order.placed'] }))
  const outline = { name: 'shop', handlers, ignore: [], decodeFirst: true as const }
  const { decodeFirst, takesHash } = declareHandlers(outline)
  return [decodeFirst, takesHash]
}

it("a consumer's SSM parameter omits optional fields when it nears the size limit", () => {
  expect(optionalFields(100)).toEqual([true, expect.any(String)])
  expect(optionalFields(140)).toEqual([undefined, undefined])
})
