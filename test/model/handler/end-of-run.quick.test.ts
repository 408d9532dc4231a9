import { describe, expect, it } from 'vitest'
import { type HandlerOptions, on, permanentError } from '../../../src/consumer/index.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Outage } from '../simulator/faults.ts'
import { nameOf, openSite, RUNNERS, type Site } from '../simulator/site.ts'
import { CATCH_ALLS, type Habit, type Tools, toolsFor, UNAWAITED } from './careless-writes.ts'
import { COMMITTERS } from './commit-site.ts'

/** Fails each transaction that has the counter `what`. */
const outage = (kind: Outage['kind'], what: string, seconds = 45): Outage[] => [
  { target: 'dynamo', op: 'TransactWriteItems', mentions: `${what} g1`, kind, from: 0, seconds },
]

/** Plays the event `g1` until it is handled or dead. */
async function play(
  runner: (typeof COMMITTERS)[number],
  handle: Habit['handle'],
  outages: readonly Outage[] = [],
  options: HandlerOptions = {},
) {
  const starts: number[] = []
  const site: Site = openSite({
    runner,
    seed: 0,
    outages,
    longPolls: true,
    functionMs: 40_000,
    handlers: (process) => [
      on(
        't',
        'h',
        (event, ctx) => {
          starts.push(process.clock.now())
          return handle(toolsFor(site, process, nameOf(event), ctx))
        },
        options,
      ),
    ],
  })
  /** How long the first claim lasted. */
  let firstRunMs: number | undefined
  site.ledger.onChange(({ after, at }) => {
    if (starts[0] !== undefined && ['done', 'failed'].includes(after?.status?.S ?? '')) firstRunMs ??= at - starts[0]
  })

  site.write('g')
  await site.until(() => ['handled', 'dead'].includes(stateOf(site.rows()[0])), 10 * MINUTE)
  const writtenInTime = site.effects.map((name) => name.replace(' g1', '')).sort()
  await site.pass(10_000)

  expect(site.violations).toEqual([])
  expect(site.effects).toHaveLength(writtenInTime.length)
  const [row] = site.rows()
  return { ...row, state: stateOf(row), writes: writtenInTime, runs: starts.length, firstRunMs, logs: site.logs.join() }
}

/** A write whose condition fails. */
const overdraw = ({ write }: Tools) => ({
  Update: { ...write('debit').Update, ConditionExpression: 'attribute_exists(pk)' },
})

describe.for(COMMITTERS)('a handler in a %s', (runner) => {
  describe.for(Object.entries<Habit>({ ...CATCH_ALLS, ...UNAWAITED }))('that %s', ([, { handle, writes }]) => {
    const right = { state: 'handled', writes: writes.toSorted() }
    const failing = writes.includes('mail') ? 'mail' : (writes[1] ?? 'debit')

    it('runs once while the table is healthy', async () => {
      const pages = writes.filter((name) => /\d/.test(name)).length || 1
      expect(await play(runner, handle)).toMatchObject({ ...right, runs: pages })
    })

    it.for(['throttled', 'denied', 'dropped'] as const)(
      'writes all once, although the table has %s it',
      async (kind) => {
        const end = await play(runner, handle, outage(kind, failing))
        expect(end).toMatchObject(right)
        if (kind === 'throttled') expect(end.attempts).toBe(0)
      },
    )
  })

  it('may commit something else after a failed condition, or an invalid item', async () => {
    for (const itemOf of [overdraw, () => ({ Put: {} }) as never]) {
      const end = await play(runner, (tools) => tools.ctx.commit([itemOf(tools)]).catch(tools.decline))
      expect(end).toMatchObject({ state: 'handled', writes: ['declined'], runs: 1 })
    }
  })

  it('may give up with permanentError after a denied commit', async () => {
    const handle = ({ debit }: Tools) => debit().catch(() => Promise.reject(permanentError('no')))
    expect(await play(runner, handle, outage('denied', 'debit'))).toMatchObject({ state: 'dead', runs: 1 })
  })

  it('has its run ended at once if it keeps repeating a denied commit', async () => {
    const end = await play(
      runner,
      CATCH_ALLS['repeats its commit until it succeeds'].handle,
      outage('denied', 'debit', 3),
    )
    expect(end).toMatchObject({ state: 'handled', runs: 2, logs: expect.stringContaining('keeps repeating') })
    expect(end.firstRunMs).toBeLessThan(200)
  })

  it('gets the same error for ten retries of a denied commit, and so leaves its loop by itself', async () => {
    const errors: unknown[] = []
    const handle = async ({ ctx, debit, clock }: Tools) => {
      if (ctx.attempt > 1) return debit()
      for (let n = 0; n <= 10; n += 1) {
        await debit().catch((error) => errors.push(error))
        await clock.sleep(500)
      }
      return undefined
    }
    expect(await play(runner, handle, outage('denied', 'debit', 3))).toMatchObject({ writes: ['debit'], runs: 2 })
    expect([errors.length, new Set(errors).size]).toEqual([11, 1])
  })

  it.for<[string, Habit['handle']]>([
    ['with a key', ({ transact }) => transact()],
    ['without events', ({ outbox, write }) => outbox.transact({ writes: [write('mail')] })],
  ])('may repeat a denied transact %s', async ([, call]) => {
    const handle = (tools: Tools) =>
      (call(tools) as Promise<unknown>).catch(() => tools.clock.sleep(4000).then(() => call(tools)))
    expect(await play(runner, handle, outage('denied', 'mail', 3))).toMatchObject({ writes: ['mail'], runs: 1 })
  })

  it('keeps the failed condition of its transact to itself', async () => {
    const handle = (tools: Tools) => {
      tools.outbox.transact({ writes: [overdraw(tools)], events: [tools.mail] }).catch(() => {})
      return tools.decline()
    }
    expect(await play(runner, handle)).toMatchObject({ state: 'handled', writes: ['declined'], runs: 1 })
  })

  it('may decline with a transact after a failed condition', async () => {
    const end = await play(runner, (tools) => tools.ctx.commit([overdraw(tools)]).catch(tools.declineByTransact))
    expect(end).toMatchObject({ state: 'handled', writes: ['declined'], runs: 1 })
  })

  const keepDeclining = async ({ declineByTransact }: Tools) => {
    for (let tries = 0; tries < 100; tries += 1) await declineByTransact().catch(() => {})
  }

  it('has its run ended if it keeps repeating a fallback after it has lost its claim', async () => {
    let runs = 0
    const handle = (tools: Tools) => {
      if (runs++ === 0) tools.loseClaim()
      return tools.debit().catch(() => keepDeclining(tools))
    }
    const logs = expect.stringContaining('keeps repeating')
    expect(await play(runner, handle)).toMatchObject({ writes: ['debit'], runs: 2, logs })
  })

  it('has its run ended at once if it keeps repeating a fallback while its commit waits for that', async () => {
    const handle = (tools: Tools) => Promise.all([tools.debit(), tools.transact().catch(() => keepDeclining(tools))])
    const end = await play(runner, handle, outage('denied', 'mail', 3))
    expect(end).toMatchObject({ writes: ['debit', 'mail'], runs: 2, logs: expect.stringContaining('keeps repeating') })
    expect(end.firstRunMs).toBeLessThan(200)
  })

  it('gets an error for each of many different calls after a denied commit', async () => {
    let errors = 0
    const handle = ({ debit, outbox, write }: Tools) =>
      debit().catch(async () => {
        for (let n = 0; n < 20; n += 1) await outbox.transact({ writes: [write(`line ${n}`)] }).catch(() => errors++)
      })
    expect(await play(runner, handle, outage('denied', 'debit', 3))).toMatchObject({ writes: ['debit'], runs: 2 })
    expect(errors).toBe(20)
  })

  it('is retried for a call that was refused, although it has repeated the failed one with success', async () => {
    const handle = async ({ transact, outbox, write, mail, clock }: Tools) => {
      await transact().catch(() => {})
      await outbox.transact({ writes: [write('debit')], events: [{ ...mail, key: 'debit' }] }).catch(() => {})
      await clock.sleep(4000).then(transact)
    }
    expect(await play(runner, handle, outage('denied', 'mail', 3))).toMatchObject({
      writes: ['debit', 'mail'],
      runs: 2,
    })
  })

  it('still sends a transact if another one has failed after its commit', async () => {
    let result: unknown
    const handle = async ({ debit, transact, outbox, mail }: Tools) => {
      await debit()
      await transact().catch(() => {})
      result = await outbox.transact({ events: [{ ...mail, key: 'other' }] })
    }
    await play(runner, handle, outage('denied', 'mail'))
    expect(result).toMatchObject({ duplicate: false })
  })

  it('does not hold back the transact of a timer that outlives its denied run', async () => {
    const handle = ({ ctx, debit, transact, clock }: Tools) => {
      if (ctx.attempt === 1) void clock.sleep(300).then(transact)
      return debit()
    }
    expect(await play(runner, handle, outage('denied', 'debit', 3))).toMatchObject({ writes: ['debit', 'mail'] })
  })

  it.for<[string, Habit['handle'], number]>([
    ['commits', ({ outbox, debit }) => outbox.collect(debit), 0],
    ['commits in a further collect', ({ outbox, debit }) => outbox.collect(() => outbox.collect(debit)), 0],
    [
      'awaits its commit',
      ({ outbox, debit }) => {
        const committed = debit()
        return outbox.collect(async () => void (await committed))
      },
      0,
    ],
    [
      'waits for its commit in a way that nothing shows',
      ({ outbox, debit }) => {
        const committed = debit().then(() => {})
        return outbox.collect(() => committed)
      },
      20_000,
    ],
  ])('may have a collect that %s', async ([, handle, waitMs]) => {
    const end = await play(runner, handle)
    expect(end).toMatchObject({ state: 'handled', writes: ['debit'], runs: 1 })
    expect(end.firstRunMs).toBeLessThan(waitMs + 200)
  })

  it('is retried if throttling slows the read of a collect beside its commit, and then fails its write', async () => {
    const handle = ({ debit, collect }: Tools) => Promise.all([debit(), collect(12_000)])
    const end = await play(runner, handle, outage('throttled', 'mail'))
    expect(end).toMatchObject({ state: 'handled', writes: ['debit', 'mail'], attempts: 0 })
  })

  it('is retried if the read of a collect beside its commit fails', async () => {
    const handle = ({ ctx, outbox, debit, collect, clock }: Tools) => {
      const read = () => clock.sleep(500).then(() => Promise.reject(new Error('throttled')))
      return Promise.all([debit(), ctx.attempt === 1 ? outbox.collect(read) : collect(500)])
    }
    expect(await play(runner, handle)).toMatchObject({ writes: ['debit', 'mail'], runs: 2, attempts: 1 })
  })

  it('may commit after it has caught the error of a function of collect', async () => {
    const handle = ({ outbox, decline }: Tools) => outbox.collect(() => Promise.reject(new Error('no'))).catch(decline)
    expect(await play(runner, handle)).toMatchObject({ state: 'handled', writes: ['declined'], runs: 1 })
  })

  it('does not wait for a collect once it has thrown', async () => {
    const handle = ({ collect }: Tools) => {
      void collect(5 * MINUTE)
      throw permanentError('no')
    }
    expect((await play(runner, handle)).firstRunMs).toBeLessThan(200)
  })

  it('has a transact logged that an outage fails after its commit', async () => {
    const end = await play(
      runner,
      ({ debit, transact }) => debit().then(() => void transact()),
      outage('denied', 'mail'),
    )
    expect(end).toMatchObject({ writes: ['debit'], runs: 1, logs: expect.stringContaining('failed after ctx.commit') })
  })

  describe('whose transact without a key is refused', () => {
    const refused = ({ outbox, mail }: Tools) => outbox.transact({ events: [{ ...mail, key: undefined }] })
    const own = (cause?: unknown) => new Error('the card has expired', { cause })

    it.for<[string, Habit['handle'], string]>([
      ['throws nothing else', refused, 'random key'],
      ['then throws its own error', (tools) => refused(tools).catch(() => Promise.reject(own())), 'card has expired'],
      ['wraps the refusal', (tools) => refused(tools).catch((error) => Promise.reject(own(error))), 'card has expired'],
      [
        'has an error with a cause',
        (tools) => refused(tools).catch(() => Promise.reject(own(new Error('402')))),
        'card has expired',
      ],
      [
        'has caught a failed commit',
        (tools) => tools.ctx.commit([overdraw(tools)]).catch(() => refused(tools)),
        'The condition of items[0] failed',
      ],
    ])('gets a dead letter with the advice and its own error, if it %s', async ([, handle, text]) => {
      const { state, runs, failure } = await play(runner, handle)
      expect([state, runs]).toEqual(['dead', 1])
      expect(failure).toContain("commit once, as the handler's last step")
      expect(failure).toContain(text)
    })
  })
})

describe.for(RUNNERS)('a handler in a %s', (runner) => {
  it('does not block the event loop if it keeps repeating a commit after its timeoutSeconds', async () => {
    const handle = async ({ clock, debit }: Tools) => {
      await clock.sleep(4000)
      for (let tries = 0; tries < 1000; tries += 1) await debit().catch(() => (rejections += 1))
    }
    let rejections = 0
    const end = await play(runner, handle, [], { timeoutSeconds: 3, maxAttempts: 1 })
    expect([end.state, end.failure, rejections]).toEqual(['dead', expect.stringContaining('(timeoutSeconds)'), 10])
  })

  it('does not block the event loop if it keeps repeating a commit after it has returned', async () => {
    let rejections = 0
    const repeat = async ({ clock, debit }: Tools) => {
      await clock.sleep(1)
      for (let tries = 0; tries < 1000; tries += 1) await debit().catch(() => (rejections += 1))
    }
    expect([(await play(runner, (tools) => void repeat(tools))).writes, rejections]).toEqual([[], 10])
  })

  it('commits within its timeoutSeconds, although a collect waits for that commit', async () => {
    const handle = ({ outbox, debit }: Tools) => {
      const committed = debit().then(() => {})
      return outbox.collect(() => committed)
    }
    expect((await play(runner, handle, [], { timeoutSeconds: 3 })).firstRunMs).toBeLessThan(1700)
  })

  it('waits for a collect only until its timeoutSeconds', async () => {
    const end = await play(runner, ({ collect }) => void collect(5 * MINUTE), [], { timeoutSeconds: 3, maxAttempts: 1 })
    expect(end).toMatchObject({ state: 'dead', failure: expect.stringContaining('(timeoutSeconds)') })
    expect(end.firstRunMs).toBeLessThan(3200)
  })

  it.for<[string, Habit['handle']]>([
    ['writes and events', ({ write, mail }) => ({ writes: [write('debit')], events: [mail] })],
    ['items and a cursor', ({ write }) => ({ writes: [], items: [write('debit')], next: 2 })],
    ['only events', ({ mail }) => ({ events: [mail] })],
    ['only cancels', () => ({ cancels: [{ source: 'mail', timer: 'reminder' }] })],
    ['several transactions', ({ write }) => [{ writes: [] }, { writes: [write('debit')] }]],
  ])('that returns %s gets a dead letter that says to commit them', async ([, handle]) => {
    const failure = expect.stringContaining('Pass them to ctx.commit as its last step')
    expect(await play(runner, handle)).toMatchObject({ state: 'dead', runs: 1, failure })
  })

  const changeOf = ({ write, mail }: Tools) => ({ writes: [write('mail')], events: [mail] })
  it.for<[string, Habit['handle']]>([
    ['an empty transaction', () => ({ writes: [], events: [] })],
    ['the items of a query', () => ({ items: [{ id: 'o-1', source: 'web' }], next: 'o-2' })],
    ['stored events', ({ mail }) => ({ events: [{ ...mail, id: 'e-1' }] })],
    ['a report with events', ({ mail }) => ({ count: 1, events: [mail] })],
    ['the result of transact', ({ outbox, mail }) => outbox.transact({ cancels: [{ source: 'mail', key: mail.key }] })],
    ['the result of collect', ({ collect }) => collect()],
    [
      'the result of its commit',
      ({ ctx, mail }) => ctx.commit([], { events: [mail], cancels: [{ source: 'a', key: 'b' }] }),
    ],
    [
      'what it has passed to transact',
      (tools) => {
        const change = changeOf(tools)
        return tools.outbox.transact(change).then(() => change)
      },
    ],
    [
      'what it has committed',
      (tools) => {
        const change = changeOf(tools)
        return tools.ctx.commit(change.writes, { events: change.events }).then(() => change)
      },
    ],
  ])('may return %s', async ([, handle]) => {
    const logs = expect.not.stringContaining('returned')
    expect(await play(runner, handle)).toMatchObject({ state: 'handled', runs: 1, logs })
  })
})
