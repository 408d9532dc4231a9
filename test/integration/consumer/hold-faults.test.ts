import { describe, expect, it } from 'vitest'
import { redrive } from '../../../src/ops/index.ts'
import { ANN, HOUR, openWiredShop } from '../../support/wired-shop.ts'

const HOLDING = { handler: { onDeadLetter: 'hold' } } as const

describe('the duplicate of a dead event', () => {
  it.each([false, true])(
    'that holds nothing does not block the group (without letters: %s)',
    async (withoutLetters) => {
      const shop = openWiredShop({ withoutLetters })
      const [old] = await shop.order([1], 'g')
      shop.deploy({ ...HOLDING, withoutLetters: false })
      const [head] = await shop.order([2], 'g')
      shop.duplicate(old)
      await shop.order([3], 'g')
      shop.fix()
      await redrive(shop.system, { ...ANN, select: { ids: [head] } })
      await shop.run(HOUR)
      expect(shop.done).toEqual(['pay 2', 'pay 3'])
    },
  )
})
