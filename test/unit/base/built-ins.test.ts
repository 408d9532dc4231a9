import { expect, it, onTestFinished, vi } from 'vitest'
import { mapGroupBy } from '../../../src/base/built-ins.ts'

it('a missing built-in throws with the Node.js version that is needed, logs that too, and can be polyfilled', () => {
  const { groupBy } = Map
  const log = vi.spyOn(console, 'error').mockReturnValue()
  onTestFinished(() => {
    Map.groupBy = groupBy
    log.mockRestore()
  })
  const group = () => mapGroupBy([1, 2, 3], (n: number) => n % 2)
  Reflect.set(Map, 'groupBy', undefined)
  expect(group).toThrow(/needs Node\.js 22 or newer, .* lacks Map\.groupBy.* server .* container .* Lambda/)
  expect(log.mock.calls).toEqual([[expect.stringContaining('needs Node.js 22 or newer')]])

  Map.groupBy = groupBy
  expect(group()).toEqual(Map.groupBy([1, 2, 3], (n) => n % 2))
})
