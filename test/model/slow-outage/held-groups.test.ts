import { randomBytes } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { redrive } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'
import { count, nameOf, openSite } from '../simulator/site.ts'

const EVENTS = 6

describe.each([
  [6000, 600],
  [3000, 350],
])('in a function of %i ms, if each request takes %i ms,', (functionMs, takesMs) => {
  it.each([
    [1, 10],
    [3, 10],
    [3, 2000],
  ])('a group with %i handlers and events of %i bytes is held, parked and released', async (handlers, bytes) => {
    const names = upTo(handlers).map((n) => `h${n}`)
    let isBroken = true
    const failedOnce = new Set<string>()
    const site = openSite({
      runner: 'Lambda consumer',
      functionMs,
      handlers: () =>
        names.map((name) =>
          on('t', name, (event, context) => {
            const job = `${name} ${nameOf(event)}`
            if (isBroken && job === 'h1 g1') throw permanentError('no')
            // The dead event needs a retry in another handler, and so does a parked event.
            if (/h2 g1|h1 g3/.test(job) && !failedOnce.has(job) && failedOnce.add(job)) throw new Error('once')
            return count(name, event, context)
          }),
        ),
    })
    const slow = (target: string) => ({ target, kind: 'slow', takesMs, from: 0, seconds: DAY / 1000 }) as const
    const drain = (): Promise<boolean> =>
      site.until(() => site.queue.depth().visible + site.queue.depth().invisible === 0, 20 * MINUTE)
    site.startFaults([slow('dynamo'), slow('q.fifo')])

    for (const _ of upTo(EVENTS)) site.write('g', { data: randomBytes(bytes).toString('hex') })
    await site.pass(1000)
    expect(await drain()).toBe(true)
    expect(site.rows().filter((row) => stateOf(row) === 'parked')).toHaveLength((EVENTS - 1) * handlers)

    isBroken = false
    await site.operate((system) => redrive(system, { by: 'me', select: { all: true } }))
    expect(await drain()).toBe(true)
    const parked = upTo(EVENTS).flatMap((n) => (n === 1 ? [] : names.map((name) => `${name} g${n}`)))
    expect(site.effects.slice(handlers)).toEqual(parked)
    expect(site.rows().filter(({ letter }) => letter !== undefined)).toEqual([])
    expect(site.violations).toEqual([])
  })
})
