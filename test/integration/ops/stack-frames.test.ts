import { expect, it } from 'vitest'
import { describeEvent } from '../../../src/cli/render-event.ts'
import { render } from '../../../src/cli/report.ts'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { showEvent } from '../../../src/ops/index.ts'
import { userFrames } from '../../../src/ops/show/frame-text.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

it.each([
  ['at once', () => Promise.reject(new Error('no'))],
  ['after an await', async () => Promise.reject(new Error(await Promise.resolve('no')))],
  ['for good', () => Promise.reject(permanentError('no'))],
])('`show` prints only the frames of a handler that fails %s, also if it is bundled', async (_, fn) => {
  const shop = openWiredShop({ handlers: [on('order.placed', 'pay', fn)] })
  const [id] = await shop.order([1])
  const view = await showEvent(shop.direct, { id })
  const text = render(view && describeEvent(view), { width: 999, systemFlags: '' })
  const stored = view?.handlers[0]?.errors?.[0]?.frames ?? []
  expect(text.match(/ {2}at .*/g)).toEqual([expect.stringContaining('stack-frames.test.ts')])
  const frames = stored.map((frame) => frame.replace(/[^ (]+\.ts/, '/var/task/index.js'))
  expect(frames.length).toBeGreaterThan(1)
  expect(userFrames({ name: 'Error', message: 'no', frames })).toHaveLength(1)
})

it("keeps a user's own functions named `run` and `handle`", () => {
  const frames = ['charge', 'Object.run', 'handle', 'pay'].map((name) => `${name} (/var/task/index.js:1:1)`)
  expect(userFrames({ name: 'Error', message: 'no', frames })).toEqual(frames)
})

it.each([
  ['a minified bundle', ['_k', 'async Object.runOutboxHandler [as run]', 'async v', 'async y', 'async Fm']],
  ['a bundle of 0.8.0', ['charge', 'Object.run', 'handle', 'Object.run', 'run']],
])('omits the frames below the handler in %s', (_, names) => {
  const frames = names.map((name) => `${name} (/var/task/index.js:1:1)`)
  expect(userFrames({ name: 'Error', message: 'no', frames })).toEqual([frames[0]])
})
