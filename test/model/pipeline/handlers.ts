import { OutboxError, permanentError } from '../../../src/base/errors.ts'
import type { Event } from '../../../src/event/event.ts'
import { type Handler, type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import { chance } from '../simulator/chance.ts'
import type { Process } from '../simulator/process.ts'
import { count, randomLabel, roundKey } from './observations.ts'
import { type Act, HANDLERS, MAX_ATTEMPTS, ROUTES } from './plan.ts'
import type { World } from './world.ts'

/** One call of a handler, with the world and the process in which it runs. */
export type CallIn<Place> = {
  readonly world: Place
  readonly process: Process
  readonly name: string
  readonly event: Event
  readonly context: HandlerContext
}
type Call = CallIn<World>

/**
 * Creates a consumer's handlers for one process. For each event, they follow a script of the plan, and then succeed.
 */
export function createHandlers(world: World, process: Process, consumer: string): Handler[] {
  const active = new Set<string>()
  return Object.keys(ROUTES).flatMap((type) =>
    HANDLERS.map((handler) => {
      const name = `${consumer}/${handler}`
      const run = async (event: Event, context: HandlerContext): Promise<unknown> => {
        const call = { world, process, name, event, context }
        checkAlone(call, active)
        active.add(`${event.id} ${name}`)
        try {
          return await perform(call)
        } finally {
          active.delete(`${event.id} ${name}`)
        }
      }
      return on(type, handler, run, { maxAttempts: MAX_ATTEMPTS })
    }),
  )
}

/**
 * Checks that a handler with an isolated claim (status `alone`) is the only one running in its process. Otherwise, a
 * crash could be blamed on the wrong event. Claims that another process has taken over are ignored.
 */
function checkAlone({ world, process, name, event }: Call, active: ReadonlySet<string>): void {
  if (active.size === 0) return
  const isAlone = (key: string): boolean => {
    const { status, token } = world.ledger.at(key.replace(' ', '\0')) ?? {}
    return status?.S === 'alone' && process.owns(token?.S ?? '')
  }
  if (isAlone(`${event.id} ${name}`) || [...active].some(isAlone))
    world.observations.violation(
      `${process.name} ran ${name} for ${world.transcript.nameOf(event.id)} concurrently with another handler, although one of them must run in isolation`,
    )
}

function perform(call: Call): Promise<unknown> | unknown {
  const { world, name, event, process } = call
  const act = nextAct(call)
  if (world.lost.get(process)?.has(event.id))
    world.observations.violation(
      `${process.name} ran ${name} after SQS rejected the receipt handle; another process may have the message`,
    )
  world.transcript.tell(process.name, () => `${name} runs for ${world.transcript.nameOf(event.id)}: ${act}`)
  switch (act) {
    case 'ok':
      return effect(call)
    case 'slow':
      return world.ownTime(process, process.clock.sleep(12_000)).then(() => effect(call))
    case 'throw':
      spend(call)
      throw new Error('broken')
    case 'permanent':
      spend(call)
      throw permanentError('broken for good')
    case 'busy':
      throw new OutboxError('TRANSACTION_BUSY', 'later')
    case 'hang':
      return world.ownTime(process, new Promise(() => {}))
    case 'die':
      world.scheduler.in(0, () => process.kill(`in mid-handler, ${name} for ${world.transcript.nameOf(event.id)}`))
      return new Promise(() => {})
    default:
      return name.endsWith('/commit') ? commitOddly(call, act) : effect(call)
  }
}

/** Misuses `ctx.commit` as `act` says, for example by not awaiting it or by swallowing its error. */
async function commitOddly(call: Call, act: Act): Promise<unknown> {
  const { world, process, name, event } = call
  switch (act) {
    case 'commit-throw':
      await effect(call)
      spend(call)
      throw new Error('thrown after the commit')
    case 'commit-swallow':
      return effect(call).catch(() => undefined)
    case 'commit-late':
      await effect(call)
      void call.process.clock.sleep(1000).then(() => effect(call).catch(() => undefined))
      return undefined
    case 'commit-after': {
      // Commit a second after the handler has returned. That call may fail, but if it resolves, its write must exist.
      world.observations.waived.add(`${event.id} ${name}`)
      const late = (): Promise<void> =>
        effect(call).then(
          () => checkLanded(call),
          () => undefined,
        )
      void process.clock.sleep(1000).then(late)
      return undefined
    }
    case 'own-condition': {
      const missing = { TableName: 'data', Key: key('nowhere'), ConditionExpression: 'attribute_exists(pk)' }
      await call.context.commit([{ ConditionCheck: missing }]).catch(() => undefined)
      return effect(call)
    }
    default:
      void effect(call).catch(() => undefined)
      return undefined
  }
}

function checkLanded({ world, process, name, event }: Call): void {
  if (world.data.get(`effect ${event.id} ${name}`, '-') === undefined)
    world.observations.violation(
      `${process.name}: ctx.commit of ${name} resolved for ${world.transcript.nameOf(event.id)}, but its write was not applied`,
    )
}

/**
 * Performs the handler's effect. The handler `commit` increments a counter through `ctx.commit`, and the handler
 * `plain` calls a simulated external service.
 */
function effect(call: Call): Promise<unknown> {
  const { world, process, name, event, context } = call
  const { idempotencyKey, commit } = context
  if (name.endsWith('/plain')) {
    const apply = (): object => {
      world.observations.effects.push({ id: event.id, name, key: idempotencyKey })
      return {}
    }
    const about = (): string => `for ${name}, ${world.transcript.nameOf(event.id)}`
    // The consumer cannot recognize an outage of an external service, so this failure may use up an attempt.
    const calling = world.wire.call(process, { service: 'sqs', target: 'outside', op: 'Effect', about, apply })
    return world.ownTime(process, calling).catch((error) => {
      spend(call)
      throw error
    })
  }
  const follows = (event.data as { follow?: boolean }).follow === true && name === 'a/commit'
  const followUp = { source: 'shop', key: `after-${event.id}`, type: 'follow', data: {} }
  const Update = {
    TableName: 'data',
    Key: key(`effect ${event.id} ${name}`),
    UpdateExpression: 'ADD n :one',
    ExpressionAttributeValues: { ':one': { N: '1' } },
  }
  return commit([{ Update }], follows ? { events: [followUp] } : {}).catch((error) => {
    // A denial uses up an attempt. Throttling and outages do not.
    if (error?.cause?.name === 'AccessDeniedException') spend(call)
    throw error
  })
}

/** Returns the next act in the script for this event and handler. After faults have stopped, it is always `ok`. */
function nextAct({ world, name, event }: Call): Act {
  if (world.faultsAreOff()) return 'ok'
  const { scripts, seed } = world.plan
  const run = world.runs.get(`${event.id} ${name}`) ?? 0
  world.runs.set(`${event.id} ${name}`, run + 1)
  const place = Math.floor(chance(seed === 0 ? 1 : seed, 'script', randomLabel(event), name) * scripts.length)
  return scripts[place]?.[run] ?? 'ok'
}

/** Records a failure of the handler itself, which allows the ledger to count one more attempt in the current round. */
function spend({ world, process, event, name }: Call): void {
  const item = world.ledger.get(event.id, name)
  const entry = item === undefined ? undefined : fromItem(item)
  if (entry !== undefined && process.owns(entry.token)) count(world.observations.spent, roundKey(entry))
}

function key(name: string) {
  return { pk: { S: name }, sk: { S: '-' } }
}
