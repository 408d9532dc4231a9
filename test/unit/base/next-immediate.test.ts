import { afterEach, expect, it, vi } from 'vitest'
import { nextImmediate } from '../../../src/base/clock.ts'

afterEach(() => void vi.unstubAllGlobals())

it('nextImmediate honors a stubbed global setImmediate', async () => {
  const turns: (() => void)[] = []
  vi.stubGlobal('setImmediate', (turn: () => void) => turns.push(turn))
  const turn = nextImmediate().then(() => 'turn')
  for (const give of turns) give()
  expect(await Promise.race([turn, new Promise((resolve) => process.nextTick(resolve, 'later'))])).toBe('turn')
})
