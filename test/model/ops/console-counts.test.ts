import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import type { DevTools } from '../../../src/console/views/api.ts'
import { figuresOf, retriesIn } from '../../../src/console/views/figures.ts'
import { readHealth } from '../../../src/console/views/health.ts'
import { resolveLetters } from '../../../src/console/views/resolve-letters.ts'
import { permanentError, retryLater } from '../../../src/consumer/index.ts'
import { type Release, releaseCommand } from '../../../src/ops/holds/release-advice.ts'
import { discard, listDeadLetters, listRetries, pause, redrive, resume } from '../../../src/ops/index.ts'
import { absentCommand, isAboutLetters } from '../../../src/ops/status/absent-advice.ts'
import { selectsHandler } from '../../../src/ops/system.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { seeds } from '../runs.ts'

/*
 * An operator pauses, redrives and discards at random. After each step, the overview's numbers must equal those of the
 * lists and of `status`. At the end, the events that wait for a pause must be those that run after it.
 *
 * The second model also renames and rolls back a handler, and sets its events aside. The page's advice must be that of
 * `status`, must fit what was really deployed, and must release each group.
 */

const NAMES = ['mail', 'ship']
const PAUSES = ['c', 'c/mail', 'c/ship']
const STEPS = 25
const ERRORS = ['not found', 'no truck']

const outline = { name: 'c', handlers: NAMES.map((name) => ({ name, types: ['order.placed'] })) }
const DEV = { files: () => [{ outline }], unhandled: () => [] } as unknown as DevTools

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)

async function compare(shop: WiredShop, paused: ReadonlySet<string>, timers: number): Promise<void> {
  const { system } = shop
  const status = await readHealth(system, undefined)
  const figures = Object.fromEntries(figuresOf(status).map(({ name, count }) => [name, count]))
  const { items: letters, holds = [] } = await listDeadLetters(system)
  const { items: retries } = await listRetries(system)

  const isPaused = (handler: string): boolean => [...paused].some((name) => selectsHandler(name, handler))
  const waitForPause = letters.filter(({ redriven, handler }) => redriven && isPaused(handler))
  const dead = letters.filter((item) => item.state === 'dead' && !waitForPause.includes(item))
  const parked = letters.filter(({ state }) => state === 'parked')
  const retrying = retries.filter(({ state }) => state === 'retrying')
  const waiting = [...retries.filter(({ state }) => state === 'waiting'), ...waitForPause]
  const [{ queue } = expect.unreachable()] = status.consumers

  expect(figures).toEqual({
    pending: 0,
    'in queues': queue.visible + queue.inFlight,
    retrying: retrying.length,
    waiting: waiting.length,
    ...(paused.size > 0 && { 'paused, not started': status.paused?.unstarted.count }),
    dead: dead.length,
    parked: new Set(parked.map(({ id }) => id)).size,
    scheduled: timers,
  })
  expect(retriesIn(status)).toBe(retries.length)
  expect(sum(holds.map((hold) => hold.parked))).toBe(figures['parked'])

  const inBanner = status.causes.map(({ text }) => Number(/: (\d+) dead/.exec(text)?.[1] ?? 0))
  expect(sum(inBanner)).toBe(dead.length)
  for (const { text, details, failure } of status.causes.filter(({ text }) => /: \d+ dead/.test(text))) {
    // A line for more than two handlers names them in its details.
    const names = [text, ...details.filter((line) => /^\S+: \d+ dead/.test(line))].join()
    const errors = dead.filter(({ handler }) => names.includes(handler)).map(({ reason }) => reason)
    if (!failure?.hasOthers) expect(new Set(errors)).toEqual(new Set([failure?.text]))
  }

  const { words } = await typeIn(shop, 'status')
  for (const name of new Set([...letters, ...retries].map(({ handler }) => handler))) {
    const row = [retrying, waiting, dead, parked].map((items) => items.filter(({ handler }) => handler === name).length)
    if (sum(row) > 0) expect(words).toContain(`${name} ${row.join(' ')} `)
  }
  expect(Number(/! (\d+) dead letter/.exec(words)?.[1] ?? 0)).toBe(dead.length)

  for (const hold of holds.filter(({ id, handler }) =>
    waitForPause.some((one) => one.id === id && one.handler === handler),
  ))
    expect(hold.state).not.toBe('parked')
  for (const release of status.releases?.filter(
    ({ step }) => step !== 'resolve' && step !== 'redrive' && step !== 'wait',
  ) ?? [])
    expect(words).toContain(releaseCommand(release))
  for (const handler of status.absent?.filter(isAboutLetters) ?? []) expect(words).toContain(absentCommand(handler))
}

it.each(seeds(50))('the overview agrees with the lists and with `status`, seed %i', async (seed) => {
  const random = seededRandom(seed)
  const pick = <One>(all: readonly One[]): One => all[Math.floor(random() * all.length)] as One
  const shop = openWiredShop({ names: NAMES, seed, handler: { maxAttempts: 50 } })
  const { system } = shop
  const paused = new Set<string>()
  let [keys, timers] = [0, 0]

  shop.handle = () => {
    const luck = random()
    if (luck < 0.35) throw permanentError(pick(ERRORS))
    if (luck < 0.42) throw new Error('timeout')
    if (luck < 0.47) throw retryLater({ seconds: 60, reason: 'later' })
  }
  const select = async () => {
    const { items } = await listDeadLetters(system)
    const one = pick(items.filter(({ state, redriven }) => state === 'dead' && !redriven))
    return one === undefined || random() < 0.3 ? { all: true as const } : { ids: [one.id], handler: one.handler }
  }
  const write = () => shop.write({ key: String(++keys), group: pick(['a', 'a', 'b', undefined]) })
  const sendAgain = async () => redrive(system, { ...ANN, select: await select() })
  const actions = [
    ...[write, write, write, write, sendAgain, sendAgain],
    async () => discard(system, { ...WHY, select: await select() }),
    () => shop.write({ timer: `timer ${++timers}`, deliverAt: shop.clock.now() + 30 * DAY }),
    () => {
      const name = pick(PAUSES)
      paused.add(name)
      return pause(system, { ...ANN, name })
    },
    async () => {
      const name = pick(PAUSES)
      paused.delete(name)
      await resume(system, { name })
      await shop.run(6 * MINUTE)
    },
  ]

  for (let step = 0; step < STEPS; step += 1) {
    await pick<() => Promise<unknown>>(actions)()
    // A consumer notices a pause after some seconds.
    shop.skip(11_000)
    await shop.run()
    await compare(shop, paused, timers)
  }

  // Leave one pause, and let everything else come to rest.
  const [name = 'c/ship', ...others] = paused
  await pause(system, { ...ANN, name })
  for (const other of others) await resume(system, { name: other })
  shop.fix()
  shop.skip(11_000)
  await redrive(system, { ...ANN, select: { all: true } })
  await write()
  await shop.run(HOUR)

  const local = (await readHealth(system, DEV)).paused?.byPause[name]
  const deployed = (await readHealth(system, undefined)).paused?.byPause[name]
  const before = shop.done.length
  await resume(system, { name })
  await shop.run(HOUR)
  const ran = new Set(shop.done.slice(before).map((run) => run.split(' ')[1])).size

  expect(local).toEqual({ count: ran })
  if (deployed?.bound === 'at-most') expect(deployed.count).toBeGreaterThanOrEqual(ran)
  else expect(deployed).toEqual({ count: ran })
})

/** Does what the page's button for this advice does. */
async function press({ system }: WiredShop, release: Release): Promise<unknown> {
  if (release.step === 'resume' || release.step === 'wait') return undefined
  if ('id' in release) {
    const request = { ...ANN, select: { ids: [release.id] } }
    // If an earlier dead letter of the group was set aside, the dialog offers to send this one out of order.
    const { keptForOrder } = await resolveLetters(system, 'redrive', { ...request, dryRun: true })
    const confirmed = { ...request, outOfOrder: keptForOrder > 0 }
    return resolveLetters(system, 'redrive', confirmed)
  }
  const how = release.step === 'move' ? { as: release.as } : { setAside: true }
  return resolveLetters(system, 'redrive', { ...ANN, select: { handler: release.handler }, ...how })
}

it.each(seeds(12))('the page advises like `status` after renames and rollbacks, seed %i', async (seed) => {
  const random = seededRandom(seed)
  const pick = <One>(all: readonly One[]): One => all[Math.floor(random() * all.length)] as One
  const shop = openWiredShop({ names: ['mail'], seed })
  const { system } = shop
  let [keys, version, isRolledBack] = [0, 0, false]
  const current = (): string => `ship${version}`

  shop.handle = ({ handler }) => {
    if (handler !== 'mail' && random() < 0.4) throw permanentError('no truck')
  }
  const write = () => shop.write({ key: String(++keys), group: pick(['a', 'a', 'b', undefined]) })
  /** The ledger learns of a version with its first message. */
  const deploy = async (names: readonly string[]): Promise<void> => {
    shop.skip(3 * HOUR)
    shop.deploy({ names })
    await shop.write({ key: String(++keys) })
    await shop.run(MINUTE)
  }
  const advice = async (): Promise<readonly Release[]> => (await readHealth(system, undefined)).releases ?? []
  const follow = async (): Promise<void> => {
    for (const release of await advice()) await press(shop, release)
  }
  const rename = async (): Promise<void> => {
    if (isRolledBack) return
    version += 1
    await deploy(['mail', current()])
  }
  const rollBackOrReturn = (): Promise<void> => {
    isRolledBack = !isRolledBack
    return deploy(isRolledBack ? ['mail'] : ['mail', current()])
  }
  const discardHolder = async (): Promise<void> => {
    const hold = (await listDeadLetters(system)).holds?.find(({ state }) => state === 'dead')
    if (hold === undefined) return
    const request = { ...WHY, select: { ids: [hold.id], handler: hold.handler } }
    const { notes = [] } = await resolveLetters(system, 'discard', { ...request, dryRun: true })
    const waitsForAbsent = hold.handlers.some(
      (name) => name !== 'c/mail' && (isRolledBack || name !== `c/${current()}`),
    )
    if (waitsForAbsent) expect(notes.join()).toMatch(/^1 group stays held/)
    await discard(system, request)
  }

  await deploy(['mail'])
  await deploy(['mail', current()])
  for (let step = 0; step < STEPS; step += 1) {
    await pick<() => Promise<unknown>>([
      write,
      write,
      write,
      write,
      write,
      rename,
      rollBackOrReturn,
      follow,
      discardHolder,
    ])()
    await shop.run(pick([MINUTE, 15 * MINUTE]))
    await compare(shop, new Set(), 0)

    for (const release of await advice()) {
      if (release.step === 'set-aside') expect(isRolledBack).toBe(true)
      if (release.step === 'move') expect([isRolledBack, release.as]).toEqual([false, `c/${current()}`])
    }
  }

  shop.fix()
  for (let round = 0; round <= version + 2; round += 1) {
    await follow()
    await shop.run(15 * MINUTE)
  }
  expect((await listDeadLetters(system)).holds).toBeUndefined()
  expect(shop.done.filter((run) => run.startsWith('mail '))).toHaveLength(keys)
})
