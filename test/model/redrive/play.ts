import { permanentError } from '../../../src/base/errors.ts'
import { createConsumer } from '../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import type { Event } from '../../../src/event/event.ts'
import { type Handler, type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { consume } from '../simulator/consume.ts'
import type { Process } from '../simulator/process.ts'
import { type Simulator, silent } from '../simulator/simulator.ts'
import { checkEnd, unfinished, watchEffects } from './end-rules.ts'
import { createOperators } from './operator.ts'
import type { RedrivePlan } from './plan.ts'
import { CONSUMER, HANDLERS, MAX_ATTEMPTS, openWorld, TYPE, type World } from './world.ts'

/** How long fault injection continues after the last planned redrive starts. */
const FAULTS_MS = 300_000
const DRAIN_MS = 4 * 3_600_000
const EVERY_MS = 150_000

/** Runs the plan's redrives under faults. Then stops the faults, redrives all that is left, and checks the result. */
export async function play(plan: RedrivePlan): Promise<Simulator> {
  const world = await openWorld(plan)
  const { scheduler, violations, queue } = world
  watchEffects(world)
  consume(world, { queue, consumerOf: (process) => consumerOf(world, process) })
  const { pass } = createOperators(world)
  const begun = scheduler.now()
  const isBroken = (): boolean => violations.length > 0
  for (const { at, operators, select } of plan.passes)
    for (let n = 0; n < operators; n++) scheduler.at(begun + at * 1000 + n, () => void pass(select))
  const last = Math.max(...plan.passes.map(({ at }) => at))
  await scheduler.run(isBroken, begun + last * 1000 + FAULTS_MS)
  if (isBroken()) return world
  world.stopFaults()
  let over = false
  const operate = (): void => {
    if (over) return
    void pass('all')
    scheduler.in(EVERY_MS, operate)
  }
  operate()
  await scheduler.run(() => isBroken() || unfinished(world).length === 0, scheduler.now() + DRAIN_MS)
  over = true
  if (!isBroken()) checkEnd(world)
  return world
}

function consumerOf(world: World, process: Process) {
  const { dynamo, sqs, queue, deadLetters } = world
  const { clock } = process
  const handlers = HANDLERS.map((name): Handler => {
    const run = (event: Event, context: HandlerContext) =>
      handle(world, { name: `${CONSUMER}/${name}`, event, context })
    return on(TYPE, name, run, { maxAttempts: MAX_ATTEMPTS, onDeadLetter: 'continue' })
  })
  const urls = { queueUrl: queue.url, deadLetterQueueUrl: deadLetters.url }
  return createConsumer({
    name: CONSUMER,
    clock,
    logger: silent,
    ledger: createLedger({ client: dynamo.clientFor(process), tableName: 'ledger', clock }),
    queue: createSqsQueue({ client: sqs.clientFor(process), ...urls }),
    handlers,
  })
}

type Call = { readonly name: string; readonly event: Event; readonly context: HandlerContext }

async function handle(world: World, { name, event, context }: Call): Promise<unknown> {
  const act = world.nextAct(event.id, name)
  world.transcript.tell(name, () => `runs for ${world.transcript.nameOf(event.id)}: ${act}`)
  if (act === 'permanent') throw permanentError('broken for good')
  if (act === 'throw') throw new Error('broken')
  const Update = {
    TableName: 'data',
    Key: { pk: { S: `${event.id} ${name}` }, sk: { S: '-' } },
    UpdateExpression: 'ADD n :one',
    ExpressionAttributeValues: { ':one': { N: '1' } },
  }
  return context.commit([{ Update }])
}
