import { encodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { sha256 } from '../../../src/event/event.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import { bodyFor, eventId, eventKey, type Identity } from '../../support/identity.ts'
import { openSimulator, type Simulator } from '../simulator/simulator.ts'
import type { Act, Letter, RedrivePlan } from './plan.ts'
import { createRedriveRules, type RedriveRules } from './redrive-rules.ts'

export const SOURCE = 'shop'
export const TYPE = 'stepped'
export const CONSUMER = 'c'
export const HANDLERS = ['one', 'two'] as const
export const MAX_ATTEMPTS = 3
/** The ledger round of the dead letters with which a run starts. */
const ROUND = 1000

/** An event that starts as a dead letter, and the handlers that must commit it after a redrive. */
export type Dead = { readonly id: string; readonly identity: Identity; readonly handlers: readonly string[] }

/** The whole state of one run: the simulator, with the plan, a queue, its DLQ and the initial dead letters. */
export type World = Simulator & {
  readonly plan: RedrivePlan
  readonly queue: LocalQueue
  readonly deadLetters: LocalQueue
  readonly dead: readonly Dead[]
  readonly rules: RedriveRules
  readonly nextAct: (id: string, handler: string) => Act
}

export async function openWorld(plan: RedrivePlan): Promise<World> {
  const simulator = openSimulator({
    ...plan,
    onAccept: (accepted) => rules.accepted(accepted),
    onRefuse: (entry) => rules.notTaken(entry),
    onTwice: (name) => {
      if (plan.fifo)
        simulator.violation(
          `two entries of one group are in one SendMessageBatch to ${name}; a partial failure would reorder them`,
        )
    },
  })
  const { sqs, transcript } = simulator
  const rules = createRedriveRules(simulator, plan.fifo)
  const suffix = plan.fifo ? '.fifo' : ''
  const [queue, deadLetters] = ['q', 'q-dead'].map((name) =>
    sqs.create(`${name}${suffix}`, { VisibilityTimeout: '900' }),
  )
  if (queue === undefined || deadLetters === undefined) throw new Error('the queue or its DLQ was not created')
  const runs = new Map<string, number>()
  const dead: Dead[] = []
  const world: World = {
    ...simulator,
    plan,
    queue,
    deadLetters,
    dead,
    rules,
    nextAct: (id, handler) => {
      if (simulator.faultsAreOff()) return 'ok'
      const run = runs.get(`${id} ${handler}`) ?? 0
      runs.set(`${id} ${handler}`, run + 1)
      const place = Math.floor(simulator.randomAt('script', id, handler) * plan.scripts.length)
      return plan.scripts[place]?.[run] ?? 'ok'
    },
  }
  const letters = [
    ...plan.letters,
    ...Array.from({ length: plan.more }, (): Letter => ({ group: undefined, from: 'one' })),
  ]
  for (const [n, letter] of letters.entries()) {
    const { group } = letter
    const identity = group === undefined ? { source: SOURCE, key: `k${n}` } : { source: SOURCE, group, sequence: n + 1 }
    transcript.name(eventId(identity), eventKey(identity))
    dead.push(await die(world, identity, letter.from))
  }
  return world
}

/**
 * Creates a dead letter as a consumer would, with a dead ledger row and a copy in the DLQ. If `from` is `sqs`, creates
 * only the DLQ message, as the queue's redrive policy would.
 */
async function die({ ledger, sqs, deadLetters }: World, identity: Identity, from: Letter['from']): Promise<Dead> {
  const id = eventId(identity)
  const group = 'group' in identity ? `${SOURCE}/${identity.group}` : id
  const entry = { Id: '0', MessageBody: bodyFor(identity, { type: TYPE }) }
  const named = (deduplicationId: string) =>
    deadLetters.fifo ? { MessageGroupId: group, MessageDeduplicationId: deduplicationId } : {}
  if (from === 'sqs') {
    await sqs.put(deadLetters.name, { ...entry, ...named(`m-${id}`) })
    return { id, identity, handlers: HANDLERS.map((handler) => `${CONSUMER}/${handler}`) }
  }
  const name = `${CONSUMER}/${from}`
  const numbers = {
    lease: 1,
    attempts: MAX_ATTEMPTS,
    runs: MAX_ATTEMPTS,
    changed: 1,
    due: 1,
    round: ROUND,
    expires: 4_000_000_000,
  }
  const item = {
    pk: { S: id },
    sk: { S: name },
    status: { S: 'dead' },
    token: { S: 'somebody' },
    ...Object.fromEntries(Object.entries(numbers).map(([attribute, value]) => [attribute, { N: String(value) }])),
  }
  ledger.put(item)
  const rerun = encodeRerun({ round: ROUND + 1, handlers: [name], attempts: MAX_ATTEMPTS, reason: 'no' })
  const MessageAttributes = { [RERUN_ATTRIBUTE]: { DataType: 'String', StringValue: rerun } }
  await sqs.put(deadLetters.name, { ...entry, MessageAttributes, ...named(sha256(`${id} ${name}`)) })
  return { id, identity, handlers: [name] }
}
