import { NumberValue } from '@aws-sdk/lib-dynamodb'
import { describe, expect, it } from 'vitest'
import {
  type HandlerContext,
  type HandlerOptions,
  on,
  permanentError,
  retryLater,
} from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { hashCursor, stateOf } from '../../../src/ledger/format/state.ts'
import * as ops from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { peakOf } from '../../support/starts.ts'
import { type Fault, NO_ANSWER_MS } from '../simulator/faults.ts'
import type { Process } from '../simulator/process.ts'
import { count, nameOf, openSite, RUNNERS } from '../simulator/site.ts'

type Page = {
  readonly name: string
  readonly page: number
  readonly context: HandlerContext
  readonly process: Process
  readonly commit: (next?: unknown) => Promise<unknown>
}
type Options = Partial<Parameters<typeof openSite>[0]> & {
  readonly options?: HandlerOptions
  readonly pages?: number
  readonly other?: (context: HandlerContext) => unknown
}

const by = 'me'
const upTo = (length: number, name = 'g1') => Array.from({ length }, (_, n) => `fan ${name}.${n + 1}`)

/**
 * Simulates a handler that splits its work into pages. Each page commits one table write and one follow-up event. Pass
 * `handle` to change what a page does.
 */
function open(
  handle: (page: Page) => unknown = ({ commit }) => commit(),
  { options, pages = 5, other, ...more }: Options = {},
) {
  const runs: { page: number; at: number; attempt: number; key: string }[] = []
  const site = openSite({
    runner: 'Lambda consumer',
    ...more,
    handlers: (process) => {
      const fan = (event: Event, context: HandlerContext) => {
        const page: number = context.cursor?.page ?? 1
        runs.push({ page, at: process.clock.now(), attempt: context.attempt, key: context.idempotencyKey })
        const effect = { key: `${nameOf(event)}.${page}` } as Event
        const events = [{ source: 'mail', type: 'one', data: page }]
        const commit = (next: unknown = page < pages && { page: page + 1 }) =>
          count('fan', effect, context, { events, next })
        return handle({ name: nameOf(event), page, context, process, commit })
      }
      return [
        on('t', 'fan', fan, { maxAttempts: 2, ...options }),
        ...(other ? [on('t', 'other', (_, context) => other(context))] : []),
      ]
    },
  })
  const { id } = site.write('g')
  const row = () => site.rows().find((one) => one.id === id && one.name === 'c/fan')
  const events = () => site.outbox.items().filter(({ type }) => type?.S === 'one').length
  const settle = async (ms = 3 * MINUTE) => {
    await site.pass(ms)
    expect(site.violations).toEqual([])
  }
  const redrive = () => site.operate((system) => ops.redrive(system, { select: { all: true }, by }))
  return { ...site, id, row, runs, events, settle, redrive }
}

const commitFault = (kind: Fault['kind'], nth: number, seconds = 0): Fault => ({
  role: 'consumer',
  op: 'TransactWriteItems',
  nth,
  times: 1,
  kind,
  seconds,
})

describe.for(RUNNERS)('a paginated fan-out handler in a %s', (runner) => {
  it('gets a distinct idempotency key for each page', async () => {
    const site = open(undefined, { runner })
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
    expect(site.events()).toEqual(5)
    expect(new Set(site.runs.map(({ key }) => key)).size).toEqual(5)
    expect(stateOf(site.row())).toEqual('handled')
    expect(site.row()?.cursor).toEqual(undefined)
    expect(site.row()?.wrote?.length).toEqual(1)
    const items = site.ledger.items().filter(({ pk }) => pk?.S?.endsWith(site.id))
    expect(items.map(({ expires }) => Number(expires?.N) < NEVER_EXPIRES)).toEqual(Array(5).fill(true))
    expect(items.some(({ openShard }) => openShard)).toBe(false)
  })

  it.for([
    ["a commit's response is lost", 'lost'],
    ['the SDK sends a commit twice', 'retried'],
    ['the network fails right after a commit is applied', 'cut-off'],
    ['the process crashes before sending a commit', 'crash-before'],
    ["the process crashes before receiving a commit's response", 'crash-after'],
    ["the process crashes after receiving a commit's response", 'crash-answered'],
    ['the process freezes during a commit', 'freeze'],
    ['a commit reaches DynamoDB late', 'slow'],
  ] as const)('writes each page exactly once even if %s', async ([, kind]) => {
    for (const nth of [0, 2, 4]) {
      const site = open(undefined, { runner, workers: 2, faults: [commitFault(kind, nth, 70)] })
      await site.settle(5 * MINUTE)
      expect(site.effects).toEqual(upTo(5))
      expect(site.events()).toEqual(5)
      expect(stateOf(site.row())).toEqual('handled')
    }
  })

  it("does not skip pages after a commit's response is lost", async () => {
    const faults = [commitFault('cut-off', 1, 25)]
    const handle = async ({ commit, process }: Page) =>
      commit().catch(() => process.clock.sleep(1000).then(() => commit(false)))
    const site = open(handle, { runner, faults, functionMs: 300_000 })
    await site.settle(10 * MINUTE)
    expect(site.effects).toEqual(upTo(5))
  })

  it.for([1, 3])('fails if it swallows an error from ctx.commit on page %d', async (bad) => {
    const refused = [
      {
        Put: {
          TableName: 'data',
          Item: { pk: { S: 'x' }, sk: { S: '-' } },
          ConditionExpression: 'attribute_exists(pk)',
        },
      },
    ]
    const site = open(
      ({ page, commit, context }) =>
        page === bad ? context.commit(refused, { next: 'more' }).catch(() => {}) : commit(),
      { runner },
    )
    await site.settle()
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.row()?.failure).toEqual(expect.stringContaining('commit without `next`'))
  })

  it('fails if it returns from the second page without calling ctx.commit', async () => {
    const site = open(({ page, commit }) => page === 1 && commit(), { runner })
    await site.settle()
    expect(stateOf(site.row())).toBe('dead')
  })

  it('fails if it commits the same cursor twice in a row', async () => {
    const site = open(({ page, commit }) => commit(page === 1 ? { page: 2, of: 'a' } : { of: 'a', page: 2 }), {
      runner,
    })
    await site.settle()
    expect(site.effects).toEqual(upTo(1))
    expect(site.row()?.failure).toEqual(expect.stringContaining('equals ctx.cursor'))
  })

  it('fails with an error that suggests a fix if a pagination token repeats', async () => {
    const site = open(({ commit }) => commit({ page: 2 }), { runner })
    await site.settle()
    expect(site.row()?.failure).toMatch(/token === ctx.cursor \? undefined : token.*page: page \+ 1 \}`\.$/)
    const cured = open(({ commit, context }) => commit(context.cursor === 'same' ? false : 'same'), { runner })
    await cured.settle()
    expect(cured.effects.length).toEqual(2)
    expect(stateOf(cured.row())).toEqual('handled')
    expect(cured.logs).toEqual([])
  })

  it('gets a Date in its cursor back as an ISO string', async () => {
    const cursors = new Set<unknown>()
    const handle = ({ page, commit, context }: Page) => {
      cursors.add(context.cursor?.at)
      return commit(page < 3 && { page: page + 1, at: new Date(0) })
    }
    const site = open(handle, { runner, atOnce: 1 })
    site.write('g')
    await site.settle()
    expect([...cursors]).toEqual([undefined, '1970-01-01T00:00:00.000Z'])
    expect(site.logs).toEqual([expect.stringMatching(/toJSON.*"class":"Date","place":"next\[…\]"/)])
  })

  it.each(['15555550123', 'alice'])("does not leak a cursor's property name such as %j into the log", async (name) => {
    const site = open(
      ({ page, commit }: Page) => commit(page < 2 && { page: page + 1, seen: { [name]: new Date(0) } }),
      { runner },
    )
    site.write('g')
    await site.settle()
    expect(site.logs.join()).toContain('toJSON')
    expect(site.logs.join()).not.toContain(name)
  })

  it('keeps the full precision of a DynamoDB NumberValue in its cursor', async () => {
    const digits = '9007199254740993.5'
    const keys: unknown[] = []
    const handle = ({ page, commit, context }: Page) => {
      keys.push(context.cursor?.n.toAttributeValue())
      return commit(page === 1 && { page: 2, n: NumberValue.from(digits) })
    }
    const site = open(handle, { runner })
    await site.settle()
    expect(keys).toEqual([undefined, { N: digits }])
    expect(site.effects).toEqual(upTo(2))
    expect(site.logs).toEqual([])
  })

  it('logs one warning about an endless loop if its cursor returns to the first page', async () => {
    const site = open(
      ({ page, commit }) => commit(site.runs.length < 10 && { page: page < 3 ? page + 1 : undefined }),
      {
        runner,
      },
    )
    expect(await site.until(() => site.effects.length === 3, MINUTE)).toBe(true)
    expect(site.logs).toEqual([])
    await site.settle()
    expect(site.effects.length).toEqual(10)
    expect(site.logs).toEqual([expect.stringContaining('may go round')])
    expect(JSON.stringify(site.ledger.items())).not.toContain('firstCursor')
  })

  it('leaves no hash of its cursor in the ledger after the forget command', async () => {
    const site = open(({ page, commit }) => (page === 3 ? Promise.reject(permanentError('no')) : commit()), { runner })
    await site.settle()
    expect(site.row()?.firstCursor).toHaveLength(12)
    await site.operate((system) => ops.forget(system, { id: site.id }, { by, undelivered: true }))
    expect(JSON.stringify(site.ledger.items())).not.toContain('firstCursor')
  })

  it('finishes all pages even if the `when` filter stops matching after the first page', async () => {
    const site = open(undefined, { runner, options: { when: (): boolean => site.effects.length === 0 } })
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
  })

  it('gets a fresh copy of the event for each page', async () => {
    const seen: unknown[] = []
    const fan = ({ data }: Event, { cursor = 0, commit }: HandlerContext) => {
      seen.push(...(data as string[]).splice(cursor, 2))
      return commit([], { next: cursor < 4 && cursor + 2 })
    }
    const site = openSite({ runner, handlers: () => [on('t', 'fan', fan)] })
    site.write('g', { data: [...'abcdef'] })
    await site.pass(MINUTE)
    expect(seen.join('')).toBe('abcdef')
  })

  it('gets a fresh attempt count and backoff for each page', async () => {
    const tries = new Map<number, number>()
    const handle = ({ page, commit }: Page) => {
      tries.set(page, (tries.get(page) ?? 0) + 1)
      if (tries.get(page) === 1) throw retryLater()
      if (tries.get(page) === 2) throw new Error('once')
      return commit()
    }
    const site = open(handle, { runner, pages: 6 })
    await site.settle()
    expect(site.effects).toEqual(upTo(6))
    expect(Math.max(...site.runs.map(({ attempt }) => attempt))).toEqual(2)
  })

  it('resumes from its checkpoint when the event is redriven after 40 days', async () => {
    let isBroken = true
    const site = open(
      ({ page, commit }) => (page === 3 && isBroken ? Promise.reject(permanentError('no')) : commit()),
      { runner },
    )
    await site.settle()
    await site.restart(40 * DAY)
    isBroken = false
    await site.redrive()
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
    expect(site.events()).toEqual(5)
    expect(site.row()?.expires === NEVER_EXPIRES).toEqual(false)
  })

  it('resumes within seconds after a ledger request fails between pages', async () => {
    const faults = [{ ...commitFault('dropped', 50), op: 'BatchExecuteStatement' }]
    const site = open(undefined, { runner, faults, pages: 30, options: { rateLimit: { runs: 1, perSeconds: 5 } } })
    await site.settle(4 * MINUTE)
    const gaps = site.runs.slice(1).map(({ at }, n) => at - (site.runs[n]?.at ?? 0))
    expect(site.counts.get('ledgerUnavailable')).toEqual(1)
    expect(site.effects).toEqual(upTo(30))
    expect(Math.max(...gaps)).toBeLessThan(15_000 + NO_ANSWER_MS)
  })

  it('stops between pages when paused, and continues when resumed', async () => {
    const site = open(({ commit, process }) => process.clock.sleep(4000).then(() => commit()), {
      runner,
      pages: 10,
      functionMs: 900_000,
    })
    expect(await site.until(() => site.effects.length > 0, MINUTE)).toBe(true)
    await site.operate((system) => ops.pause(system, { name: 'c/fan', by }))
    await site.settle()
    expect(site.effects.length).toBeLessThan(6)
    await site.operate((system) => ops.resume(system, { name: 'c/fan' }))
    await site.settle(10 * MINUTE)
    expect(site.effects).toEqual(upTo(10))
  })

  it('lets other handlers of the same event run between its pages', async () => {
    const pagesAt: number[] = []
    const other = ({ attempt }: HandlerContext) =>
      pagesAt.push(site.effects.length) && attempt === 1 && Promise.reject(new Error('once'))
    const site = open(({ commit, process }) => process.clock.sleep(2000).then(() => commit()), {
      runner,
      pages: 10,
      other,
    })
    await site.settle()
    expect(pagesAt).toEqual([1, 4])
  })

  it('has its timeout and rate limit applied to each page separately', async () => {
    const options = { timeoutSeconds: 2, rateLimit: { runs: 1, perSeconds: 10 } }
    const site = open(({ commit, process }) => process.clock.sleep(1500).then(() => commit()), { runner, options })
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
    expect(
      peakOf(
        site.runs.map(({ at }) => at),
        10_000,
      ),
    ).toEqual(1)
    expect(site.runs.length).toEqual(5)
  })
})

it('a worker handles a new event promptly while long fan-outs are in progress', async () => {
  const site = open(
    ({ name, commit, process }) => process.clock.sleep(500).then(() => commit(name === 'k1' ? false : undefined)),
    {
      runner: 'worker',
      pages: 40,
    },
  )
  for (const group of 'abcdefhij') site.write(group)
  await site.pass(3000)
  site.write()
  expect(await site.until(() => site.effects.includes('fan k1.1'), 5000)).toBe(true)
  await site.settle(MINUTE)
  expect(site.effects.length).toEqual(401)
  expect(site.runs.length).toEqual(401)
})

it("a worker finishes all pages of a rate-limited fan-out before the group's next event", async () => {
  const [events, pages] = [10, 60]
  const site = open(undefined, { runner: 'worker', pages, options: { rateLimit: { runs: 6, perSeconds: 60 } } })
  for (let n = 1; n < events; n += 1) site.write('g')
  await site.settle(events * pages * 11_000)
  const inOrder = Array.from({ length: events }, (_, n) => upTo(pages, `g${n + 1}`)).flat()
  expect(site.effects).toEqual(inOrder)
  expect(site.rows().map(stateOf)).toEqual(Array(events).fill('handled'))
})

describe('a paginated fan-out handler on an SQS queue', () => {
  /** The pages' events have no keys, so a replay is refused unless the handler says what it writes. */
  const ONLY_ITEMS = { options: { eventsAgain: false } }
  const replay = (site: ReturnType<typeof open>, more = {}) =>
    site.operate((system) =>
      ops.replay(system, {
        force: true,
        source: 'shop',
        type: 't',
        consumer: 'c',
        handlers: ['c/fan'],
        by,
        onEstimate: () => true,
        ...more,
      }),
    )

  it('stops before the Lambda timeout, and resumes in the next invocation', async () => {
    const site = open(({ commit, process }) => process.clock.sleep(7000).then(() => commit()), { pages: 12 })
    await site.settle()
    expect(site.effects).toEqual(upTo(12))
    expect(site.runs.length).toEqual(12)
    expect(site.counts.get('takenOver')).toEqual(undefined)
    expect(site.logs).toEqual([])
  })

  it('resumes from its checkpoint when redriven after too many SQS receives', async () => {
    const site = open(({ commit, process }) => process.clock.sleep(1500).then(() => commit()), { functionMs: 3000 })
    site.stopFaults()
    await site.useUpReceives(947)
    await site.settle()
    expect(site.effects).toEqual(upTo(3))
    expect(site.row()?.failure).toEqual(expect.stringContaining('received 950 times'))
    await site.redrive()
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
  })

  it("finishes a group's rate-limited backlog without reaching maxReceiveCount", async () => {
    const pages = 60
    const site = open(undefined, { pages, options: { rateLimit: { runs: 6, perSeconds: 60 } } })
    for (let n = 1; n < 10; n += 1) site.write('g')
    await site.settle(110 * MINUTE)
    expect(site.effects.length).toEqual(10 * pages)
    expect(site.rows().map(stateOf)).toEqual(Array(10).fill('handled'))
  })

  it('continues promptly in the next invocation, even if its message has a high receive count', async () => {
    const site = open(({ commit, process }) => process.clock.sleep(5000).then(() => commit()), { pages: 12 })
    expect(await site.until(() => site.queue.depth().visible > 0, MINUTE)).toBe(true)
    for (let receives = 0; receives < 200; receives += 1) site.queue.receive(1, 0)
    await site.settle()
    expect(site.effects).toEqual(upTo(12))
    expect(stateOf(site.row())).toEqual('handled')
  })

  it('finishes all pages even if the message is close to maxReceiveCount', async () => {
    const site = open()
    await site.useUpReceives(960)
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
  })

  it('keeps its ledger rows until after its scheduled follow-up events are due', async () => {
    const site = open(({ page, commit, context, process }) => {
      const events = [{ source: 'mail', type: 'later', data: null, deliverAt: process.clock.now() + 90 * DAY }]
      return page === 1 ? context.commit([], { events, next: { page: 2 } }) : commit()
    })
    await site.settle()
    const items = site.ledger.items().filter(({ pk, wrote }) => pk?.S === site.id || wrote?.S?.includes('later'))
    const days = items.map(({ expires }) => Math.round((Number(expires?.N) * 1000 - site.scheduler.now()) / DAY))
    expect(stateOf(site.row())).toEqual('handled')
    expect(days).toEqual([120, 120])
  })

  it('can commit 98 follow-up events in one page, but not 99', async () => {
    const site = open(({ page, context }) => {
      const events = Array.from({ length: 97 + page }, () => ({ source: 'mail', type: 'one', data: null }))
      return context.commit([], { events, next: { page: page + 1 } })
    })
    await site.settle()
    expect(site.events()).toEqual(98)
    expect(site.row()?.failure).toEqual(expect.stringContaining('101'))
  })

  it('resumes across invocations on a standard queue', async () => {
    const site = open(({ commit, process }) => process.clock.sleep(12_000).then(() => commit()), { isStandard: true })
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
    expect(site.runs.length).toEqual(5)
    expect(stateOf(site.row())).toEqual('handled')
  })

  it('stops with a dead letter after 100,000 pages', async () => {
    const site = open(({ commit, process }) => process.clock.sleep(1000).then(() => commit()))
    expect(await site.until(() => site.effects.length === 1, MINUTE)).toBe(true)
    const item = site.ledger.items().find(({ cursor }) => cursor)
    site.ledger.put({ ...item, paged: { M: { ...item?.['paged']?.M, inRound: { N: '99998' } } } } as never)
    await site.settle()
    expect(site.effects).toEqual(upTo(3))
    expect(site.row()?.failure).toEqual(expect.stringContaining('100000 pages'))
    await site.redrive()
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
  })

  it('restarts at the first page when a handled event is replayed', async () => {
    const site = open(undefined, ONLY_ITEMS)
    await site.settle()
    await replay(site)
    await site.settle()
    expect(site.effects).toEqual([...upTo(5), ...upTo(5)])
    expect(site.events()).toEqual(5)
    expect(site.logs.join()).not.toContain('go round')
  })

  it('ignores a leftover cursor in the ledger when a handled event is replayed', async () => {
    const site = open(undefined, ONLY_ITEMS)
    await site.settle()
    const item = site.ledger.items().find(({ sk }) => sk?.S === 'c/fan')
    expect(item).not.toHaveProperty('firstCursor')
    const firstCursor = { S: hashCursor(site.id, '{"page":2}') }
    site.ledger.put({ ...item, cursor: { S: '{"page":4}' }, firstCursor } as never)
    await replay(site)
    await site.settle()
    expect(site.logs.join()).not.toContain('go round')
    expect(site.effects).toEqual([...upTo(5), ...upTo(5)])
  })

  it('restarts at the first page if a failed replay is discarded and then repeated', async () => {
    let isBroken = false
    const site = open(
      ({ page, commit }) => (page === 3 && isBroken ? Promise.reject(permanentError('no')) : commit()),
      ONLY_ITEMS,
    )
    await site.settle()
    isBroken = true
    await replay(site)
    await site.settle()
    await site.operate((system) => ops.discard(system, { select: { all: true }, by, reason: 'a test' }))
    isBroken = false
    await site.pass(1000)
    await replay(site, { again: true })
    await site.settle()
    expect(site.effects).toEqual([...upTo(5), ...upTo(2), ...upTo(5)])
    expect(site.events()).toEqual(5)
  })

  it('resumes from its checkpoint if a half-finished event is discarded and then replayed', async () => {
    let isBroken = true
    const site = open(({ page, commit }) => (page === 3 && isBroken ? Promise.reject(permanentError('no')) : commit()))
    await site.settle()
    await site.operate((system) => ops.discard(system, { select: { all: true }, by, reason: 'a test' }))
    expect(site.row()?.expires).toBeLessThan(NEVER_EXPIRES)
    isBroken = false
    await site.pass(1000)
    await replay(site, { withDiscarded: true })
    await site.settle()
    expect(site.effects).toEqual(upTo(5))
    expect(site.events()).toEqual(5)
    expect(site.row()?.expires === NEVER_EXPIRES).toEqual(false)
  })

  it('keeps pages and events in order when a blocked group is redriven', async () => {
    let isBroken = true
    const handle = ({ name, page, commit }: Page) =>
      name === 'g1' && page === 2 && isBroken ? Promise.reject(permanentError('no')) : commit()
    const site = open(handle, { pages: 3, options: { onDeadLetter: 'hold' } })
    site.write('g')
    await site.settle()
    isBroken = false
    await site.redrive()
    site.write('g')
    await site.settle()
    expect(site.effects).toEqual(['g1', 'g2', 'g3'].flatMap((name) => upTo(3, name)))
  })
})
