import { expect, it } from 'vitest'
import { describeChain } from '../../../src/cli/render-chain.ts'
import { render } from '../../../src/cli/report.ts'
import type { ChainEvent } from '../../../src/ops/find/chain.ts'

const event = (id: string, status = 'done', more = {}) =>
  ({
    id,
    depth: 1,
    cause: 'root',
    source: 'shop',
    type: 'mail.requested',
    state: 'relayed',
    owedBy: [],
    handlers: [{ id, name: 'mail/send', status, attempts: 0, runs: 1, changed: 0, due: 0, history: [] }],
    ...more,
  }) as unknown as ChainEvent
const several = (name: string, status?: string) => Array.from({ length: 6 }, (_, n) => event(`${name}-${n}`, status))
const print = (events: readonly ChainEvent[], own = 'root') =>
  render(describeChain({ events, page: 1, more: false }, own), { width: 80, systemFlags: '' })

it('folds effects that are alike, and counts them', () => {
  const text = print([...several('sent'), ...several('busy', 'running')])
  expect(text.match(/\w+-\d|\d more events like/g)).toEqual([
    'sent-0',
    '5 more events like',
    'busy-0',
    '5 more events like',
  ])
})

it('folds no event that needs attention, was asked for, or has effects', () => {
  expect(print(several('dead', 'dead')).match(/dead-\d/g)).toHaveLength(6)
  expect(print(several('sent'), 'sent-5')).toContain('sent-5')
  expect(print([...several('sent'), event('bounce', 'done', { depth: 2, cause: 'sent-5' })])).toContain('sent-5')
})
