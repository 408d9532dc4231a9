import { expect, it } from 'vitest'
import { handlerNames } from '../../../src/deployment/declaration.ts'
import { type Handler, on } from '../../../src/handler/define/handler.ts'
import { readManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import {
  discard,
  discardRelated,
  listDeadLetters,
  type OutboxSystem,
  showEvent,
  verify,
} from '../../../src/ops/index.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { precededBy, refused, unanswered, type WireFault } from '../../support/faults/wire.ts'
import { declared, openFanOut } from '../../support/setups/fan-out.ts'
import { WHY } from '../../support/setups/wired-shop.ts'
import { runs } from '../runs.ts'
import { chance } from '../simulator/chance.ts'

const { numRuns, seed: first } = runs(60)
const MAILS = 20

/*
 * Two campaigns share their groups. One is stopped at a random moment, while relay and consumer go on between the requests.
 * Before the stop, deployments add a handler, give one another type, or roll back.
 */
it.each(Array.from({ length: numRuns }, (_, n) => first * 1000 + n))(
  'with random seed %i, `discard --related` stops one fan-out without affecting another in the same groups',
  async (seed) => {
    let draws = 0
    const random = (): number => chance(seed, draws++)
    const groups = Math.floor(random() * 4)
    const world = openFanOut({
      send: { maxAttempts: 2, ...(random() < 0.5 && { onDeadLetter: 'hold' }) },
      mail: (n) => (groups === 0 ? {} : { group: `g${n % groups}` }),
    })
    const { shop } = world
    let isRough = true
    const sent = new Set<string>()
    // Only emails of the stopped campaign may fail. The process crashes at most once, so that crashes cannot use up the
    // attempts of any other email.
    let kills = 1
    const mayKill = () => isRough && random() < 0.1 && kills-- > 0 && shop.crash()
    world.beforePage = mayKill
    world.onSend = async (key) => {
      await mayKill()
      if (key.startsWith('a') && chance(seed, key) < 0.25) throw new Error('refused')
      sent.add(key)
    }
    shop.consumer.always(
      () => true,
      (send, request) => (isRough && random() < 0.04 ? unanswered(send, request) : send()),
    )
    const declares = (['types', 'hash', 'names', 'nothing'] as const)[seed % 4] ?? 'types'
    const extra = (name: string, types: string[]) =>
      on(types, name, ({ key }) => void world.audited.push(`c/${name} ${key}`))
    const [logsOrders, logsMails] = [extra('log', ['order.placed']), extra('log', ['order.placed', 'mail.due'])]
    // Without a declaration, nothing reveals that a handler has gained a type. The manual states this limit.
    const versions = [[], [extra('text', ['mail.due'])], [logsOrders], ...(declares === 'nothing' ? [] : [[logsMails]])]
    let system: OutboxSystem = shop.system
    let extras: readonly Handler[] = []
    const removed = new Set<string>()
    const deployed: (readonly Handler[])[] = []
    /** Whether the handler no longer takes mails, and a version from before it has come back. */
    const wasRolledBack = (name: string): boolean => {
      const has = (version: readonly Handler[]): boolean =>
        version.some((one) => `c/${one.name}` === name && one.types.includes('mail.due'))
      const isBack = (version: readonly Handler[], n: number): boolean =>
        !has(version) && deployed.slice(n, deployed.lastIndexOf(version)).some(has)
      return !has(extras) && deployed.some(isBack)
    }
    const deploy = (): void => {
      const next = versions[Math.floor(random() * versions.length)] ?? []
      for (const handler of extras) if (!next.includes(handler)) removed.add(`c/${handler.name}`)
      extras = next
      deployed.push(next)
      const handlers = [...world.handlers, ...extras]
      shop.skip(1000)
      shop.deploy({ handlers })
      system = declared(shop.system, [{ name: 'c', handlers }], declares)
    }
    const step = async (): Promise<void> => {
      if (random() < 0.6) await shop.relayPending()
      await shop.deliver(1 + Math.floor(random() * 10))
      if (random() < 0.3) shop.skip(random() * HOUR)
    }
    isRough = false
    deploy()
    const finished = await world.start('z')
    await shop.run()
    isRough = true
    const id = await shop.write({ key: 'a' })
    await shop.write({ key: 'b' })
    for (let steps = Math.floor(random() * 12); steps > 0; steps -= 1) {
      await step()
      if (random() < 0.3) deploy()
    }
    if (random() < 0.5) deploy()
    const manifests = await readManifests({
      client: shop.direct.dynamo,
      tableName: shop.ledgerTable,
      clock: shop.clock,
    })
    const known = [...manifests.flatMap(handlerNames), ...(system.consumers[0]?.handlers ?? [])]

    // Whatever is deployed and declared by now, a finished campaign has no work to stop.
    const { rows, precautions = 0 } = await discardRelated(system, { id: finished }, { ...WHY, dryRun: true })
    expect(precautions).toBe(rows)

    let interruptions = Math.floor(random() * 3)
    let steps: Promise<void> = Promise.resolve()
    let isStopping = true
    const fault: WireFault = (send, request) => {
      const weight = request.action.startsWith('Transact') ? 0.3 : 0.01
      if (!isStopping) return send()
      if (random() < weight && interruptions-- > 0) return (random() < 0.5 ? unanswered : refused())(send, request)
      return random() < weight ? precededBy(() => (steps = steps.then(step)))(send, request) : send()
    }
    shop.operator.always(() => true, fault)
    for (let tries = 1; !(await discardRelated(system, { id }, WHY).catch(() => undefined))?.stopped; tries += 1) {
      expect(tries).toBeLessThan(5)
      steps = steps.then(step)
      await steps
    }
    isStopping = false
    const before = world.started.length
    world.audited.length = 0
    await steps
    isRough = false
    await shop.run(DAY)

    // A handler that was removed with parked events holds their groups, until an operator discards them.
    const { items } = await listDeadLetters(shop.direct)
    expect(items.filter(({ key }) => !key?.startsWith('b'))).toEqual([])
    for (const handler of new Set(items.filter(({ state }) => state === 'dead').map((one) => one.handler))) {
      expect(removed).toContain(handler)
      await discard(system, { ...WHY, select: { handler }, retrying: true, parked: true })
      await shop.run(DAY)
    }

    expect(world.started.slice(before).filter((key) => key.startsWith('a'))).toEqual([])
    expect(world.audited.filter((run) => known.some((name) => run.startsWith(`${name} a`)))).toEqual([])
    expect([...sent].filter((key) => key.startsWith('b'))).toHaveLength(MAILS)
    expect(await shop.listed()).toEqual([])
    expect((await world.totals(id))?.unfinished ?? 0).toEqual(0)
    // A handler that is deployed after the stop has not lost the stopped mails.
    shop.deploy({ handlers: [...world.handlers, ...extras, extra('later', ['order.placed', 'mail.due'])] })
    await shop.write({ type: 'mail.due', key: 'y' })
    await shop.run(DAY)
    const { events, unchecked } = await verify(shop.direct, { onEstimate: () => true })
    expect(unchecked).toBeUndefined()
    // The only acceptable loss is an event whose handler was removed by a deployment before it had finished the event.
    for (const lost of events) {
      // A handler that was rolled back also owes each new event, for as long as it is absent.
      const keys = lost.handlers.every(wasRolledBack) ? /^b|^y$/ : /^b/
      expect((await showEvent(shop.direct, { id: lost.id }))?.event?.key).toMatch(keys)
      expect(lost.handlers).toEqual([expect.toBeOneOf([...removed])])
    }
  },
)
