import { VARIABLES } from '../../../../src/deployment/settings.ts'
import { load } from '../../../support/project/released.ts'
import type { Figure, Part } from '../figure.ts'
import { flood } from './speed.ts'
import { type Setup, type System, simulate } from './system.ts'
import { consumerQueues, readWiring } from './wiring.ts'

const EVENTS = 500
const HELD_SECONDS = 20

/** The events a second of one group while it is healthy, parked and released, in virtual time. The peer is 0.17.0. */
export const measureHolds: Part = async (say) => {
  const wiring = readWiring()
  const api = await load('0.17.0', 'src/consumer/index.ts')
  const figures: Figure[] = []

  for (const commits of [true, false])
    for (const handlers of [1, 3, 10]) {
      const what = `${handlers} ${commits ? 'handlers that commit' : 'handlers that only return'}`
      say(what)
      const setup = { wiring, handlers, commits }
      const [ours, peer] = [await rates(setup), await rates({ ...setup, api })]
      for (const phase of ['healthy', 'parked', 'released'] as const)
        figures.push({
          key: `${phase}${handlers}${commits ? 'Commit' : 'Return'}`,
          label: `${what}, ${phase}: times the healthy rate of the peer`,
          value: ours[phase] / peer.healthy,
          sides: { unit: 'events/s', ours: ours[phase], peer: peer[phase] },
          bound: { atLeast: 0.95 },
        })
    }

  say('catching up')
  const setup = { wiring, handlers: 3, commits: true }
  const rate = (await healthyRate(setup)) / 2
  const [ours, peer] = [await catchUp(setup, rate), await catchUp({ ...setup, api }, rate)]
  const label = `a group at half its limit, held for ${HELD_SECONDS} s: time to catch up, as a multiple`
  figures.push({
    key: 'catchUp',
    label,
    value: ours / HELD_SECONDS,
    sides: { unit: 's', ours, peer },
    bound: { atMost: 1.1 },
  })
  return figures
}

const perSecond = (from: number, to: number): number => (1000 * EVENTS) / (to - from)

async function untilQueueIsEmpty({ queue, wiring, clock }: System): Promise<number> {
  const own = queue(consumerQueues(wiring)[0])
  while (own.depth().visible + own.depth().invisible > 0) await clock.sleep(5)
  return clock.now()
}

/** Fills the queue with one group's events, and returns the time at which the consumer is started. */
async function startOnBacklog(system: System): Promise<number> {
  system.start('relay')
  await flood(system, EVENTS)
  await system.until(() => system.sent.length >= EVENTS)
  system.start('consumer')
  return system.clock.now()
}

/** Moves the one dead letter back, as the AWS console does. */
function redrive({ queue, wiring, clock }: System): void {
  const deadLetters = queue(wiring.functions.consumer.variables[VARIABLES.deadLetterQueueUrl])
  for (const { body, groupId, attributes } of deadLetters.receive(1))
    queue(consumerQueues(wiring)[0]).accept({
      MessageBody: body,
      MessageAttributes: attributes,
      MessageGroupId: groupId,
      MessageDeduplicationId: clock.id(),
    })
}

function healthyRate(setup: Setup): Promise<number> {
  return simulate(setup, async (system) => perSecond(await startOnBacklog(system), await untilQueueIsEmpty(system)))
}

async function rates(setup: Setup): Promise<Record<'healthy' | 'parked' | 'released', number>> {
  let isBroken = true
  const held = await simulate({ ...setup, mayKeep: true, isBroken: () => isBroken }, async (system) => {
    const begun = await startOnBacklog(system)
    const parkedAt = await untilQueueIsEmpty(system)
    isBroken = false
    redrive(system)
    const releasedAt = await untilQueueIsEmpty(system)
    await system.allHandled()
    return { parked: perSecond(begun, parkedAt), released: perSecond(parkedAt, releasedAt) }
  })
  return { healthy: await healthyRate(setup), ...held }
}

/** Returns the seconds from the redrive until an event waits less than a second, or until the backlog is gone. */
function catchUp(setup: Setup, rate: number): Promise<number> {
  let isBroken = true
  return simulate({ ...setup, mayKeep: true, isBroken: () => isBroken }, async (system) => {
    const write = system.writer()
    system.start('relay', 'consumer')
    const writing = (async (): Promise<void> => {
      for (let n = 0; n < 5 * HELD_SECONDS * rate; n++)
        await Promise.all([write({ group: 'hot' }), system.clock.sleep(1000 / rate)])
    })()

    await system.clock.sleep(1000 * HELD_SECONDS)
    isBroken = false
    redrive(system)
    const redrivenAt = system.clock.now()
    await writing
    await system.allHandled()

    const later = system.events.filter(({ called }) => called > redrivenAt)
    const inTime = later.find(({ called, started }) => started - called < 1000) ?? later.at(-1)
    return ((inTime?.started ?? Number.NaN) - redrivenAt) / 1000
  })
}
