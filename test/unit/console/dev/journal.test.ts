import { expect, it, vi } from 'vitest'
import { DEFAULT_BACKOFF } from '../../../../src/base/backoff.ts'
import { createJournal } from '../../../../src/console/dev/journal.ts'
import { createTerminal } from '../../../../src/console/dev/terminal.ts'
import { timelineEventOf } from '../../../../src/console/views/timeline-event.ts'
import { on } from '../../../../src/consumer/index.ts'
import { REPORT_HOOK_KEY } from '../../../../src/handler/task/local-report.ts'
import type { Claim } from '../../../../src/ledger/claim/decide-claim.ts'
import { readEvent } from '../../../../src/ledger/store/ledger-entries.ts'
import type { Run } from '../../../../src/testing/lambda/function.ts'
import { type SqsEvent, sqsRecord } from '../../../../src/testing/lambda-events.ts'
import { bodyOf } from '../../../support/setups/consumer-kit.ts'
import { createFailureKit } from '../../../support/setups/failure-kit.ts'

function open(maxRequests?: number) {
  const kit = createFailureKit({ handlers: [on('order.placed', 'pay', () => {})] })
  const lines: string[] = []
  const terminal = createTerminal(kit.clock, (text) => lines.push(text.slice(9).trim()), false)
  const journal = createJournal(kit.table, terminal, { maxRequests })
  const ledger = kit.newLedger()
  const claim = async (): Promise<Claim> => {
    const rules = { round: 0, lease: kit.clock.now() + 1000, alone: false, maxAttempts: 3, backoff: DEFAULT_BACKOFF }
    return Object(await ledger.claim({ ...kit.key({ n: 1 }), ...rules })).claim
  }
  const invoke = (run: Run<SqsEvent>, record = sqsRecord({ body: bodyOf({ n: 1 }) })): Promise<unknown> =>
    journal.observe(run)({
      event: { Records: [record] },
      functionName: 'shop',
      requestId: kit.clock.id(),
      deadline: kit.clock.now() + 30_000,
      ended: new AbortController().signal,
    })
  return { ...kit, lines, journal, ledger, claim, invoke }
}

it('`dev` prints the results of two overlapping deliveries of a message in order', async () => {
  const { clock, ledger, lines, claim, invoke } = open()
  let next: Promise<unknown> | undefined
  await invoke(async () => {
    await ledger.release(await claim(), { due: clock.now(), reason: 'busy' })
    const second = vi.fn(async () => ledger.complete(await claim()))
    next = invoke(second)
    await clock.advance(0)
    expect(second).not.toHaveBeenCalled()
  })
  await next
  expect(lines).toEqual(['shop/pay (0 ms): waiting, no attempt used up: busy', 'shop/pay (0 ms): handled'])
})

it('`dev` processes a redelivered message after the previous invocation crashed', async () => {
  const { ledger, lines, claim, invoke } = open()
  const crashed = invoke(() => Promise.reject(new Error('SIGKILL'))).catch(() => {})
  await Promise.all([crashed, invoke(async () => ledger.complete(await claim()))])
  expect(lines).toEqual(['shop/pay (0 ms): handled'])
})

it('`dev` reports an unfinished handler as crashed only if the invocation failed', async () => {
  const { lines, claim, invoke } = open()
  await invoke(claim)
  expect(lines).toEqual([])
  await expect(invoke(() => Promise.reject(new Error('SIGKILL')))).rejects.toThrow('SIGKILL')
  expect(lines).toEqual(['shop/pay (0 ms): retrying after a minute, its process crashed'])
})

it('`dev` shows a separate duration for each handler, including one that crashed', async () => {
  const { clock, send, sqs, consumerWith, newLedger, journal, key, table, lines, invoke } = open()
  const crashed = Promise.withResolvers<never>()
  const takes = (name: string, ms: number) => on('order.placed', name, () => clock.advance(ms))
  const crash = on('order.placed', 'crash', async () => {
    await clock.advance(700)
    crashed.reject(new Error('SIGKILL'))
    await new Promise(() => {})
  })
  const consumer = consumerWith({ ledger: newLedger(), handlers: [takes('empty', 0), takes('slow', 5000), crash] })
  await send({ n: 1 })
  const [record] = sqs.queue.receive(1).map(({ body, handle = '' }) => sqsRecord({ body, receiptHandle: handle }))
  const invoked = invoke(({ event, report }) => {
    const context = { getRemainingTimeInMillis: () => 60_000, [Symbol.for(REPORT_HOOK_KEY)]: report }
    return Promise.race([consumer(event, context), crashed.promise])
  }, record)
  await expect(invoked).rejects.toThrow('SIGKILL')
  expect(lines.map((line) => line.split(':')[0])).toEqual([
    'shop/crash (700 ms)',
    'shop/empty (0 ms)',
    'shop/slow (5000 ms)',
  ])

  const { id } = key({ n: 1 })
  const handlers = (await readEvent(table, id)).ledgerEntries.flatMap(({ row }) => row ?? [])
  const story = timelineEventOf({ id, handlers, owedBy: [] } as never, [], {
    runs: journal.runs,
    unhandled: () => [],
  } as never)
  expect(story.handlers.map(({ steps }) => steps.map(({ ms }) => ms))).toEqual([[700], [0], [5000]])
})

it.for([
  ['first', ['shop/first (0 ms): handled']],
  ['second', ['shop/first (0 ms): handled', 'shop/second (0 ms): retrying after a minute, its process crashed']],
] as const)(
  '`dev` prints results only for the handlers that started if the %s of two handlers crashes',
  async ([culprit, told]) => {
    const { send, sqs, consumerWith, newLedger, table, key, lines, invoke } = open()
    const crashed = Promise.withResolvers<never>()
    const handlers = ['first', 'second'].map((name) =>
      on('order.placed', name, async (_, ctx) => {
        if (name === 'first') await ctx.commit([])
        if (name !== culprit) return
        await expect.poll(async () => (await readEvent(table, key({ n: 1 }).id)).ledgerEntries).toHaveLength(2)
        crashed.reject(new Error('SIGKILL'))
        await new Promise(() => {})
      }),
    )
    await send({ n: 1 })
    const [record] = sqs.queue.receive(1).map(({ body, handle = '' }) => sqsRecord({ body, receiptHandle: handle }))
    const invoked = invoke(({ event, report }) => {
      const context = { getRemainingTimeInMillis: () => 60_000, [Symbol.for(REPORT_HOOK_KEY)]: report }
      return Promise.race([consumerWith({ ledger: newLedger(), handlers })(event, context), crashed.promise])
    }, record)
    await expect(invoked).rejects.toThrow('SIGKILL')
    expect(lines).toEqual(told)
  },
)

it('`dev` does not reprint an old result when a duplicate message arrives', async () => {
  const { clock, ledger, lines, journal, key, claim, invoke } = open(2)
  const { id } = key({ n: 1 })
  await invoke(async () => ledger.complete(await claim()))
  expect(journal.runs(id)).toHaveLength(1)
  await clock.advance(1000)
  for (const n of [2, 3, 1]) await invoke(async () => {}, sqsRecord({ body: bodyOf({ n }) }))
  expect(journal.runs(id)).toEqual([])
  expect(lines).toEqual(['shop/pay (0 ms): handled'])
})

it('`dev` reports that an error after ctx.commit, or a second commit, is not retried', async () => {
  const { send, sqs, consumerWith, newLedger, journal, lines, invoke } = open()
  const handlers = [
    on('order.placed', 'commit', async (_, ctx) => {
      await ctx.commit([])
      throw new Error('too late')
    }),
    on('order.placed', 'twice', (_, { commit }) => commit([]).then(() => commit([]).catch(() => {}))),
    on('order.placed', 'fail', () => Promise.reject('down')),
  ]
  await send({ n: 1 })
  const [record] = sqs.queue.receive(1).map(({ body, handle = '' }) => sqsRecord({ body, receiptHandle: handle }))
  const warn = vi.fn()
  await invoke(({ event, report, requestId }) => {
    warn.mockImplementation((message, fields) =>
      journal.addOutput(`${JSON.stringify({ level: 'warn', message, ...fields })}\n`, requestId),
    )
    const consumer = consumerWith({ ledger: newLedger(), handlers, logger: { info: () => {}, warn, error: () => {} } })
    const context = { getRemainingTimeInMillis: () => 60_000, [Symbol.for(REPORT_HOOK_KEY)]: report }
    return consumer(event, context)
  }, record)
  expect(warn).toHaveBeenCalledOnce()
  expect(lines).toEqual([
    'shop/commit (0 ms): handled, but it threw after ctx.commit: this is not retried',
    'shop/fail (0 ms): retrying, 1 attempt has failed: down',
    'shop/twice (0 ms): handled, but a second or late ctx.commit was not written: this is not retried',
  ])
})
