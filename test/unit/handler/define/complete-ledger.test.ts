import { expect, it } from 'vitest'
import { completeLedger } from '../../../../src/handler/define/complete-ledger.ts'
import type { Claim } from '../../../../src/ledger/claim/decide-claim.ts'
import { createLedger } from '../../../../src/ledger/dynamo-ledger.ts'
import type { Ledger } from '../../../../src/ledger/ledger.ts'

it('completeLedger returns the built-in ledger unchanged', () => {
  const ledger = createLedger({ tableName: 'ledger' })
  expect(completeLedger(ledger)).toBe(ledger)
})

it('completeLedger adds defaults for the methods that a custom ledger lacks', async () => {
  class Own {
    readonly #status = 'written'
    readonly pauses = Object.freeze({ until: () => 7 })
    async complete() {
      return { status: this.#status }
    }
  }
  const ledger = completeLedger(Object.freeze(new Own()) as unknown as Ledger)
  const claim = {} as Claim
  expect(await ledger.complete(claim)).toEqual({ status: 'written' })
  expect(ledger.pauses.until('c/h')).toEqual(7)
  expect(ledger.pauses.failure('c/h')).toEqual(undefined)
  expect(await ledger.letters.isForgotten('e1')).toEqual(false)
  expect(await ledger.letters.isEnded('e1')).toEqual(false)
  expect(() => ledger.nextPage(claim, { cursor: '1', receives: 1 })).toThrow('`next` needs a ledger of createLedger')
})
