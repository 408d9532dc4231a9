import { once } from 'node:events'
import { type Around, type Handler, on, retryLater } from '../../../src/consumer/index.ts'
import type { NewEvent } from '../../../src/index.ts'
import type { World } from './world.ts'

export const SOURCE = 'shop'
const TYPES = ['commits', 'pages', 'fails', 'waits', 'hangs', 'returns', 'is-filtered', 'plain']

/** Each event has a new key and tenant. Two of three also have a new group. Most are `plain`, which saves time. */
export function newEvents({ clock }: World, count: number): NewEvent[] {
  return Array.from({ length: count }, (_, n) => ({
    source: SOURCE,
    type: TYPES[n % 17] ?? 'plain',
    key: clock.id(),
    data: { tenant: clock.id() },
    ...(n % 3 > 0 && { group: clock.id() }),
  }))
}

/** Leaves a listener on the signal of every handler call, which keeps its `ctx` alive. */
export const around: Around = (_event, ctx, next) => {
  ctx.signal.addEventListener('abort', () => ctx.logger.warn('late'), { once: true })
  return next()
}

/** The first handler counts every event. Between them, the handlers use every option and end in every way. */
export function handlersOf({ clock, counts }: World, onDeadLetter: 'hold' | 'continue'): Handler[] {
  const backoff = { firstSeconds: 1, capSeconds: 1 }
  return [
    on(
      TYPES,
      'count',
      async (_, { logger, idempotencyKey, signal }) => {
        logger.info('counted', { idempotencyKey })
        await clock.sleep(10, signal)
        counts.finished += 1
      },
      { timeoutSeconds: 5, rateLimit: { runs: 10, perSeconds: 1, key: ({ data }) => Object(data).tenant } },
    ),
    on(
      'commits',
      'commit',
      ({ id, data }, { commit }) => commit([], { events: [{ source: 'billing', type: 'billed', group: id, data }] }),
      { emits: ['billed'] },
    ),
    on('pages', 'page', (_, { commit, cursor }) => commit([], { next: cursor === undefined ? 1 : undefined })),
    on('fails', 'fail', ({ id }) => Promise.reject(new Error(id)), { maxAttempts: 2, backoff, onDeadLetter }),
    on('waits', 'wait', ({ id }) => Promise.reject(retryLater({ seconds: 60, reason: id }))),
    on('hangs', 'hang', (_, { signal }) => once(signal, 'abort'), { timeoutSeconds: 2, maxAttempts: 1 }),
    on(['returns', 'is-filtered'], 'filter', () => {}, { when: ({ type }) => type === 'returns' }),
  ]
}
