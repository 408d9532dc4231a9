import { discard, type EventRef, forget, type OutboxSystem, pause, redrive, resume } from '../../../src/ops/index.ts'
import { bodyFor } from '../../support/identity.ts'
import { placesOf } from '../simulator/places.ts'
import type { Act } from './plan.ts'
import type { World, Written } from './world.ts'

const PAUSE_MS = 60_000
const by = 'me'

type Command = (world: World, system: OutboxSystem, event: Written) => unknown

const COMMANDS: Readonly<Record<Act, Command>> = {
  'redrive all': (_, system) => redrive(system, { outOfOrder: true, select: { all: true }, by }),
  'redrive one': (_, system, { id }) => redrive(system, { outOfOrder: true, select: { ids: [id] }, by }),
  'redrive strict': (_, system) => redrive(system, { outOfOrder: true, select: { handler: 'c/strict' }, by }),
  'redrive in the AWS console': async ({ deadLetters, queue, sqs }) => {
    for (const { body, attributes, groupId, messageId, handle = '' } of deadLetters.receive(10)) {
      const entry = { Id: '0', MessageBody: body, MessageAttributes: attributes, MessageGroupId: groupId }
      await sqs.put(queue.name, { ...entry, MessageDeduplicationId: messageId } as never)
      deadLetters.delete(handle)
    }
  },
  'purge dead letters': (world) => world.deadLetters.purge(),
  'deliver again': ({ sqs, queue, scheduler, plan }, _, { id, names, group, secret }) =>
    plan.runner !== 'worker' &&
    sqs.put(queue.name, {
      Id: '0',
      MessageBody: bodyFor(names, { type: 't', data: secret }),
      MessageGroupId: group === undefined ? id : `shop/${group}`,
      MessageDeduplicationId: `${id}-${scheduler.now()}`,
    }),
  discard: ({ told }, system, { id, name }) => {
    told.givenUp.add(name)
    return discard(system, {
      select: { ids: [id] },
      by,
      reason: 'not needed',
      onOutcome: ({ outcome, handler }) => outcome === 'done' && told.discarded.add(`${handler.slice(2)} ${name}`),
    })
  },
  forget: async (world, system, event) => {
    const { names, name, secret } = event
    world.told.forgetting.add(event)
    world.told.givenUp.add(name)
    const report = await forget(system, names as EventRef, { by, undelivered: true })
    world.told.forgetting.delete(event)
    if (report.unchecked !== undefined) return report
    for (const place of placesOf(world, secret))
      world.violation(`untrue: ${secret} is forgotten, and still in ${place}`)
    world.told.forgotten.set(secret, world.scheduler.now())
    if (report.remains === undefined) world.told.gone.add(name)
    return report
  },
  pause: async ({ told, scheduler, plan }, system) => {
    await pause(system, { name: 'c/strict', by })
    // With several pauses, the resume of one may end another.
    if (plan.acts.filter(({ act }) => act === 'pause').length === 1) told.pausedAt = scheduler.now()
    await system.clock?.sleep(PAUSE_MS)
    told.pausedAt = undefined
    await resume(system, { name: 'c/strict' })
  },
}

/** A `forget` that has failed must be repeated. */
export async function repeatForgets(world: World): Promise<void> {
  for (const event of [...world.told.forgetting])
    await world.operate(async (system) => COMMANDS.forget(world, system, event))
}

/** Runs the acts of the plan, each in its own process. Returns a function that counts those that have not succeeded. */
export function startActs(world: World): () => number {
  const { plan, scheduler, written, transcript } = world
  let unfinished = 0
  for (const { at, ms, act, event: n } of plan.acts)
    scheduler.in(at * 1000 + ms + 1, async () => {
      const event = written[n % written.length]
      if (event === undefined) return
      const process = world.spawn('operator')
      const hadFault = (): boolean => world.wire.met(process).length > 0
      transcript.tell(process.name, `${act} (${event.name})`)
      unfinished += 1
      try {
        const result = await COMMANDS[act](world, world.systemOf(process), event)
        transcript.tell(process.name, `${act}: ${JSON.stringify(result)}`)
        if (!hadFault()) unfinished -= 1
      } catch (error) {
        transcript.tell(process.name, `${act}: ${error}`)
        // A command may also give up if another transaction holds its items.
        if (!hadFault() && !/Transaction|kept changing/.test(String(error))) world.violation(`${act} threw ${error}`)
      }
    })
  return () => unfinished
}
