import { afterEach, expect, it, vi } from 'vitest'
import { nextImmediate } from '../../../src/base/clock.ts'

afterEach(() => void vi.unstubAllGlobals())

it('nextImmediate uses a stubbed global setImmediate, so that simulations control when it resolves', async () => {
  const turns: (() => void)[] = []
  vi.stubGlobal('setImmediate', (turn: () => void) => turns.push(turn))
  const turn = nextImmediate().then(() => 'turn')
  for (const give of turns) give()
  expect(await Promise.race([turn, new Promise((resolve) => process.nextTick(resolve, 'later'))])).toBe('turn')
})
