import type { HandlerContext } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import type { Process } from '../simulator/process.ts'
import { REGION } from '../simulator/simulator.ts'
import { increment, type Site } from '../simulator/site.ts'

/* Ordinary handler code that an outage must not lead to a wrong result. Each write increments a counter in `data`. */

export type Tools = ReturnType<typeof toolsFor>

export function toolsFor({ dynamo, ledger }: Site, process: Process, name: string, ctx: HandlerContext) {
  const { clock } = process
  const outbox = createOutbox({ client: dynamo.clientFor(process), clock, tableName: 'outbox', region: REGION })
  const mail = { source: 'mail', type: 'requested', key: name, data: {} }
  const write = (what: string) => increment(`${what} ${name}`)
  return {
    ctx,
    outbox,
    write,
    mail,
    clock,
    loseClaim: () => {
      for (const item of ledger.items())
        if (item.status?.S === 'running') ledger.put({ ...item, token: { S: 'other' } })
    },
    debit: () => ctx.commit([write('debit')]),
    decline: () => ctx.commit([write('declined')]),
    transact: () => outbox.transact({ writes: [write('mail')], events: [mail] }),
    declineByTransact: () =>
      outbox.transact({ writes: [write('declined')], events: [{ ...mail, key: `declined ${name}` }] }),
    collect: (readMs?: number) =>
      outbox.collect(async (tx) => {
        if (readMs !== undefined) await clock.sleep(readMs)
        tx.write(write('mail'))
        tx.enqueue(mail)
      }),
  }
}

/** `writes` are the counters that must each be 1 in the end. */
export type Habit = { readonly handle: (tools: Tools) => unknown; readonly writes: readonly string[] }

const log = (): void => {}

export const CATCH_ALLS = {
  'declines after any error': { writes: ['debit'], handle: ({ debit, decline }) => debit().catch(decline) },
  'skips a page after any error': {
    writes: ['debit 1', 'debit 2', 'debit 3'],
    handle: ({ ctx, write }) => {
      const page: number = ctx.cursor ?? 1
      const next = page < 3 && page + 1
      return ctx.commit([write(`debit ${page}`)], { next }).catch(() => ctx.commit([], { next }))
    },
  },
  'repeats its commit until it succeeds': {
    writes: ['debit'],
    handle: async ({ debit }) => {
      while (!(await debit().catch(log)));
    },
  },
  'declines after any error of a transact': {
    writes: ['mail'],
    handle: ({ transact, decline }) => transact().then(log, decline),
  },
  'declines with a transact after any error': {
    writes: ['debit'],
    handle: ({ debit, declineByTransact }) => debit().catch(declineByTransact),
  },
  'declines with a transact after any error of another': {
    writes: ['mail'],
    handle: ({ transact, declineByTransact }) => transact().catch(declineByTransact),
  },
} satisfies Record<string, Habit>

export const UNAWAITED = {
  'does not await a transact': { writes: ['mail'], handle: ({ transact }) => void transact() },
  'does not await a collect that reads first': { writes: ['mail'], handle: ({ collect }) => void collect(500) },
  'only logs the error of a transact, and goes on working': {
    writes: ['mail', 'debit'],
    handle: ({ transact, clock, debit }) => {
      transact().catch(log)
      return clock.sleep(8000).then(debit)
    },
  },
  'does not await a chain of two calls': {
    writes: ['debit', 'mail'],
    handle: ({ outbox, write, mail, transact }) => {
      const first = { writes: [write('debit')], events: [{ ...mail, key: `first ${mail.key}` }] }
      outbox.transact(first).then(transact).catch(log)
    },
  },
  'runs a transact beside its commit': {
    writes: ['mail', 'debit'],
    handle: ({ transact, debit }) => Promise.all([debit(), transact()]),
  },
  'runs a collect beside its commit': {
    writes: ['mail', 'debit'],
    handle: ({ collect, debit }) => Promise.all([debit(), collect()]),
  },
  'runs a collect that reads first beside its commit': {
    writes: ['mail', 'debit'],
    handle: ({ collect, debit }) => Promise.all([debit(), collect(500)]),
  },
} satisfies Record<string, Habit>
