import { DAY } from '../../support/durations.ts'
import { openSite, type Site } from '../simulator/site.ts'
import { decodeIn, foreignBody, handlersOf } from './handlers.ts'
import type { Lane, Plan, Write } from './plan.ts'
import { type QueueRecord, recordQueue } from './queued.ts'
import type { Facts, Name, Written } from './record.ts'

export const RETENTION_MS = 14 * DAY

export type World = Site &
  Facts &
  QueueRecord & {
    /** Each of these is called when an invocation begins. */
    readonly invocations: (() => void)[]
    readonly eventIn: (body: string) => Written
    /** Finds the event of a ledger row. A message that `decode` could not read has its SQS message id there. */
    readonly eventOf: (id: string) => Written
  }

export const otherName = (name: Name): Name => (name === 'main' ? 'renamed' : 'main')

/** The handlers that a ledger row stands for. A row of `c/-` stands for those that its message was meant for. */
export function lanesOf({ sent }: World, { id, handler }: { id: string; handler: string }): readonly Lane[] {
  const meantFor = handler === 'c/-' ? sent.get(id)?.handler : handler
  if (meantFor === 'c/-') return ['main', 'side']
  return [meantFor === 'c/side' ? 'side' : 'main']
}

export function openWorld(plan: Plan): World {
  const { seed, batch, faults, functionSeconds } = plan
  const site = openSite({
    seed,
    batch,
    faults,
    runner: 'Lambda consumer',
    functionMs: functionSeconds * 1000,
    retentionSeconds: RETENTION_MS / 1000,
    longPolls: true,
    handlers: (process) => {
      for (const listener of world.invocations) listener()
      return handlersOf(world, process)
    },
    decode: (body) => decodeIn(world, body),
  })
  const queued = recordQueue(site.queue, site.scheduler.now)
  const events: Written[] = []
  const eventNamed = (name: string): Written => events.find((event) => event.name === name) as Written
  const eventIn = (body: string): Written => eventNamed(body.match(/event-\d+/)?.[0] ?? '')
  const world: World = {
    ...site,
    ...queued,
    plan,
    deployed: { name: 'main', renamedAt: 0, isDecodeBroken: false },
    events,
    invocations: [],
    eventNamed,
    eventIn,
    eventOf: (id) => events.find((event) => event.id === id) ?? eventIn(queued.sent.get(id)?.body ?? ''),
  }
  return world
}

export function write(world: World, step: Write): void {
  const { group, type, isForeign } = step
  const name = `event-${world.events.length + 1}`
  const MessageGroupId = `shop/${group ?? name}`
  const entry = { Id: '0', MessageBody: foreignBody(type, name), MessageGroupId, MessageDeduplicationId: name }
  if (isForeign) void world.sqs.put(world.queue.name, entry)
  const id = isForeign ? `partner/${name}` : world.write(group, { type, data: name }).id
  world.transcript.name(id, name)
  const troubles = { main: 0, side: 0 }
  world.events.push({
    ...step,
    id,
    name,
    troubles,
    closed: new Set(),
    discardedUnder: new Set(),
    spansRename: false,
  })
}
