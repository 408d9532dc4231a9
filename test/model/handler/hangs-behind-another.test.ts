import { describe, expect, it } from 'vitest'
import { type HandlerContext, on, retryLater } from '../../../src/consumer/index.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { MINUTE } from '../../support/durations.ts'
import { openSite } from '../simulator/site.ts'

const FIRST = {
  polls: () => Promise.reject(retryLater({ seconds: 1 })),
  'works in pages': ({ commit, cursor = 0 }: HandlerContext) => commit([], { next: cursor + 1 }),
}

const hang = ({ signal }: HandlerContext) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))

describe.for(Object.entries(FIRST))('a handler that hangs behind one that %s', ([, first]) => {
  async function play(options: { timeoutSeconds?: number }) {
    const attempts: number[] = []
    const hanging = (context: HandlerContext) => {
      attempts.push(context.attempt)
      return hang(context)
    }
    const site = openSite({
      runner: 'Lambda consumer',
      handlers: ({ clock }) => [
        on('t', 'first', (_, context) => clock.sleep(500).then((): unknown => first(context))),
        on('t', 'hangs', (_, context) => hanging(context), { maxAttempts: 2, ...options }),
      ],
    })
    const state = () => stateOf(site.rows().find(({ name }) => name === 'c/hangs'))
    site.write('g')
    await site.until(() => state() === 'dead' || attempts.length === 5, 10 * MINUTE)
    return { attempts, isDead: state() === 'dead' }
  }

  it('uses no attempt at the deadline', async () => {
    expect(await play({})).toEqual({ attempts: [1, 1, 1, 1, 1], isDead: false })
  })

  it('becomes a dead letter if it has timeoutSeconds', async () => {
    expect(await play({ timeoutSeconds: 10 })).toEqual({ attempts: [1, 2], isDead: true })
  })
})
