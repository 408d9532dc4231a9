import { expect, onTestFinished } from 'vitest'
import type { NewEvent } from '../../../../src/event/event.ts'
import type { VerifyResult } from '../../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { runs } from '../../runs.ts'
import { openSimulator, REGION } from '../../simulator/simulator.ts'
import { createApp, eventOf, RECURRING_MS } from './app.ts'
import { createRecord } from './record.ts'
import { openRegion, type Region } from './region.ts'
import { openSection, runLine, type Type } from './shell.ts'
import { applyChange, type Change, type Order } from './stack.ts'

export { eventOf }
export const REMINDER_MS = 20 * MINUTE

const { numRuns, seed: FIRST_SEED } = runs(5)
/** Five in a full run, and fewer in a sample. */
export const SEEDS: readonly number[] = Array.from({ length: numRuns }, (_, n) => FIRST_SEED + n)

/** `start` blocks the first group behind a dead letter, and the second behind a retry. */
const GROUPS = ['held', 'slow', 'a', 'b', undefined]

/** What is wrong at the end. It has no empty list, so a clean audit equals `{}`. */
export type Audit = Partial<Record<'twice' | 'never' | 'late' | 'stuck' | 'status' | 'verify', string[]>>

export type Shop = ReturnType<typeof openShop>

/** The app of all procedures, with its traffic, an operator and an audit. `first` changes its first deployment. */
export function openShop(seed: number, first: (app: ReturnType<typeof createApp>) => Change = () => ({})) {
  const simulator = openSimulator({ seed, faults: [], outages: [] })
  const { scheduler, randomAt } = simulator
  const { now } = scheduler
  onTestFinished(() => {
    for (const process of simulator.running) if (process.role === 'operator') process.kill('the test has ended')
  })
  const record = createRecord(simulator)
  const app = createApp(record, now)
  const consumers = {
    shop: { name: 'shop', handlers: [app.charge(), app.confirm(), app.remind(), app.checkStock()] },
    shipping: { name: 'shipping', handlers: [app.prepareParcel()] },
  }
  const home = openRegion(simulator, REGION, applyChange({ outboxTable: 'outbox', consumers }, first(app)))
  const traffic = { isOn: true, region: home, hasRecurringTimer: false }
  const owes: Record<string, readonly string[]> = {
    'order.placed': ['charge', 'confirm', 'prepare-parcel'],
    'order.reminder': ['remind'],
  }
  const written: (Order & { readonly type: string; readonly id: string; readonly at: number })[] = []
  let orders = 0
  let lastTimerAt = 0
  let isLarge = false
  let producing: Promise<unknown> = Promise.resolve()

  const publish = async (...events: readonly NewEvent[]): Promise<void> => {
    const result = await traffic.region.outboxFor(simulator.spawn('writer')).transact({ events })
    for (const [n, { type, data, deliverAt = 0 }] of events.entries()) {
      const order = data as Order
      written.push({ ...order, type, id: result.events[n]?.id ?? '', at: now() })
      for (const effect of owes[type] ?? []) record.owed.add(`${effect} ${order.name}`)
      lastTimerAt = Math.max(lastTimerAt, Number(deliverAt))
    }
  }
  const order = (one: Order): Promise<void> => {
    const timer = { key: `reminder-${one.name}`, deliverAt: now() + REMINDER_MS }
    const reminders = one.n % 4 === 0 ? [eventOf('order.reminder', { name: one.name, n: one.n }, timer)] : []
    return publish(eventOf('order.placed', one, { key: one.name }), ...reminders)
  }
  /** Orders are written one after the other, so `n` is the order of their commits. */
  const produce = (group: string | undefined, name?: string): Promise<unknown> => {
    const n = ++orders
    const one = { name: name ?? `o${n}`, n, ...(group !== undefined && { group }) }
    producing = producing
      .then(() => (traffic.region.versionOf('producer').produce ?? order)(one))
      .catch((error) => simulator.violation(`the producer threw ${error}`))
    return producing
  }
  const planOrders = (count: number, ms: number): void => {
    const arrive = () => traffic.isOn && produce(GROUPS[Math.floor(randomAt('group', orders) * GROUPS.length)])
    for (let n = 0; n < count; n++) scheduler.in(Math.floor(((n + randomAt('order', now(), n)) * ms) / count), arrive)
  }
  const run = async (isOver: () => boolean, ms: number): Promise<void> => {
    await scheduler.run(() => isOver() || simulator.violations.length > 0, now() + ms)
    expect(simulator.violations).toEqual([])
  }
  const pass = (ms: number, count = 4): Promise<void> => {
    planOrders(count, ms)
    return run(() => false, ms)
  }
  const perform = async <Result>(action: () => Promise<Result>): Promise<Result> => {
    const result = Promise.withResolvers<Result>()
    let isOver = false
    void Promise.allSettled([result.promise]).then(() => (isOver = true))
    scheduler.in(0, () => result.resolve(action()))
    await run(() => isOver, HOUR)
    expect(isOver, 'the action ends within an hour').toBe(true)
    return result.promise
  }
  const operate = (region: Region) => {
    const type: Type = async (line, code = 0) => {
      planOrders(1, 3000)
      await run(() => false, 2000)
      const typed = await perform(() => runLine(simulator, region, line, isLarge))
      if (code !== 'any') expect(typed.code, `${line}: ${typed.words}`).toBe(code)
      return typed
    }
    return {
      ...region,
      /** Types what follows `dynamodb-outbox`, and checks the exit code. */
      type,
      json: async (line: string) => JSON.parse((await type(`${line} --json`, 'any')).out),
      read: (section: string, names?: Readonly<Record<string, string>>) => openSection(type, section, names),
      /** Deploys under traffic, and returns when no old version starts any more. A canary has a long `overlapMs`. */
      deploy: (change: Change, { overlapMs = MINUTE / 2, orders: count = 8 } = {}): Promise<void> =>
        pass(region.beginDeployment(change, overlapMs), count),
    }
  }
  const operator = operate(home)
  const fix = (): void => {
    app.refused.clear()
    app.failing.clear()
  }
  const messagesIn = (name: string): number => {
    const { visible, invisible } = home.queue(name).depth()
    return visible + invisible
  }
  const audit = async ({ json } = operator): Promise<Audit> => {
    const { concerns, handlers } = await json('status')
    const verified: VerifyResult = await json('verify --after-seconds 0')
    const lastCheck = record.effects.findLast(({ effect }) => effect === 'check-stock')?.at ?? 0
    const hasStopped = traffic.hasRecurringTimer && lastCheck < now() - RECURRING_MS - 3 * MINUTE
    const queues = simulator.sqs.queues().filter(({ name }) => !/^wake-ups|-dead/.test(name) && messagesIn(name) > 0)
    const found: Required<Audit> = {
      ...record.compare(),
      stuck: [...queues.map(({ name }) => name), ...(hasStopped ? ['the recurring timer'] : [])],
      status: [
        ...concerns.map(({ text }: { text: string }) => text),
        ...handlers.map(({ name }: { name: string }) => `${name} has unfinished events`),
      ],
      verify: [
        ...(verified.ok ? [] : [`not ok: ${verified.unaccounted} unaccounted`]),
        ...Object.entries(verified.skipped).map(([handler, events]) => `${handler} skipped ${events}`),
      ],
    }
    return Object.fromEntries(Object.entries(found).filter(([, list]) => list.length > 0))
  }
  const finish = async (): Promise<Audit> => {
    fix()
    await pass(MINUTE)
    traffic.isOn = false
    await pass(Math.max(RECURRING_MS, lastTimerAt - now()) + 4 * MINUTE)
    // The recurring timer must not be on its way during the audit.
    const count = record.effects.length
    if (traffic.hasRecurringTimer) await run(() => record.effects.length > count, RECURRING_MS)
    await pass(10_000)
    return audit()
  }

  return {
    ...operator,
    simulator,
    now,
    app,
    record,
    traffic,
    /** The effects that an event of each type must have, if it is published from now on. */
    owes,
    /** All that `publish` has written. */
    written,
    /** Writes events whose data is an `Order`. Call it in `produce` or `perform`. */
    publish,
    /** The usual producer. Every fourth order also sets a timer. */
    order,
    /** Places one order now. */
    place: (group?: string, name?: string) => perform(() => produce(group, name)),
    /** Lets `ms` pass, in which `count` orders arrive. */
    pass,
    /** Lets time pass until the action has ended. Every request to the simulator needs that. */
    perform,
    /** Returns the shell and the deployments of another Region. */
    operate,
    messagesIn,
    /** From now on, no handler fails. */
    fix,
    /** From now on, the tables are too large for the CLI to scan them without `--scan`. */
    enlargeTables: (): void => {
      isLarge = true
    },
    audit,
    /** Sets the recurring timer, and places the orders `held`, `retrying` and `dead`, which fail until `fix`. */
    start: async (): Promise<void> => {
      traffic.hasRecurringTimer = true
      await perform(() => publish(app.stockCheck(1)))
      await pass(MINUTE)
      app.refused.add('charge held').add('confirm dead')
      app.failing.add('confirm retrying')
      const failingOrders = [['held', 'held'], ['held'], ['slow', 'retrying'], [undefined, 'dead']] as const
      for (const [group, name] of failingOrders) await perform(() => produce(group, name))
      await run(() => record.effects.some(({ text }) => text === 'charge retrying'), 5 * MINUTE)
      await pass(MINUTE)
    },
    /** Fixes the handlers, ends the traffic, waits for the last timer, and audits. It redrives nothing. */
    finish,
    /**
     * First redrives the dead letters of these orders of `start`, by default all. Leave out those that the procedure
     * itself must redrive.
     */
    redriveAndFinish: async (names: readonly ('held' | 'dead')[] = ['held', 'dead']): Promise<Audit> => {
      fix()
      const planted = written.filter(({ name, type }) => type === 'order.placed' && names.includes(name as never))
      if (planted.length > 0) await operator.type(`redrive ${planted.map(({ id }) => id).join(' ')} --yes`, 'any')
      return finish()
    },
  }
}
