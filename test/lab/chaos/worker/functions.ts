import {
  createConsumer,
  createLedger,
  createSqsQueue,
  type HandlerContext,
  type Ledger,
  on,
  retryLater,
} from '../../../../src/consumer/index.ts'
import { type DocumentWrite, type Event, isOutboxError, type NewEvent, permanentError } from '../../../../src/index.ts'
import { createSqsHints, createSqsPublisher, createSweeper } from '../../../../src/relay/index.ts'
import type { LambdaContext } from '../../../../src/testing/index.ts'
import { isDenial } from '../../../../src/transaction/failures/explain-refusal.ts'
import { runWorker } from '../../../../src/worker/index.ts'
import {
  COMMITTING,
  DECLINING,
  EFFECTS_TABLE,
  type EventData,
  FUNCTION_MS,
  HOLDING,
  HOLDING_BY_DEFAULT,
  hasPage,
  isDeclined,
  LIMITS,
  MAX_ATTEMPTS,
  nameIn,
  QUEUES,
  SECRET,
  TYPES,
  WORKER_SOURCE,
} from '../plan.ts'
import type { ProcessContext } from './process-context.ts'
import { createRetryingRelay } from './retries.ts'
import { notingRivals } from './rivals.ts'
import { notingUnstored } from './unstored.ts'
import { wearingOut } from './worn.ts'

const logger = { info: () => {}, warn: () => {}, error: () => {} }

/** As Lambda calls it. The code under test checks the event. */
type AnyFunction = (event: never, context: LambdaContext) => Promise<unknown>

/** The function of the process's role, if it has one. */
export function functionOf(processContext: ProcessContext): AnyFunction | undefined {
  const { role, dynamo, documentClient, sqs, clock, outbox, outboxTable, ledgerTable, queues } = processContext
  if (role === 'relay' || role === 'sweeper') {
    const publishers = QUEUES.map((name) => {
      return createSqsPublisher({ client: sqs, queueUrl: queues[name].queueUrl, name })
    })
    const routes = Object.entries(TYPES)
      .filter(([, { to }]) => to.length > 0)
      .map(([type, { to }]) => {
        return { type, to: publishers.filter((_, n) => to.some((name) => name === QUEUES[n])) }
      })
    const hints = createSqsHints({ client: sqs, ...processContext.hints })
    const options = { client: dynamo, tableName: outboxTable, routes, hints, clock, logger }
    return role === 'relay' ? createRetryingRelay(processContext, options) : createSweeper(options)
  }
  const stored = createLedger({ documentClient, tableName: ledgerTable, clock })
  const shared = { clock, outbox, logger, ledger: notingRivals(processContext, stored) }
  if (role === 'worker') {
    const table = { documentClient, tableName: outboxTable, source: WORKER_SOURCE, leaseSeconds: FUNCTION_MS / 1000 }
    return () =>
      runWorker({
        ...shared,
        ...table,
        name: WORKER_SOURCE,
        handlers: handlersOf(processContext, WORKER_SOURCE),
        idleSeconds: 15,
      })
  }
  const name = QUEUES.find((queue) => role === `consumer-${queue}`)
  if (name === undefined) return undefined
  let invocation = ''
  const { queue, ledger, wear } = wearingOut(processContext, name, {
    queue: createSqsQueue({ client: sqs, ...queues[name] }),
    ledger: notingHolds(processContext, notingUnstored(processContext, shared.ledger), () => invocation),
  })
  const consumer = createConsumer({ ...shared, ledger, name, queue, handlers: handlersOf(processContext, name) })
  return (event, context) => {
    invocation = context.awsRequestId
    return consumer(wear(event), context)
  }
}

/** Notes which events are parked, and which of them an invocation runs. */
function notingHolds({ note }: ProcessContext, ledger: Ledger, invocation: () => string): Ledger {
  const { letters } = ledger
  if (letters === undefined) throw new Error('the ledger stores no letters')
  return {
    ...ledger,
    claim: (request) => {
      if (request.parked !== undefined) note({ kind: 'head', id: request.id, invocation: invocation() })
      return ledger.claim(request)
    },
    claimNew: (request) => {
      if (request.parked !== undefined) note({ kind: 'head', id: request.id, invocation: invocation() })
      return ledger.claimNew(request)
    },
    letters: {
      ...letters,
      park: async (messages, reader) => {
        const parking = await letters.park(messages, reader)
        const settled = parking.status === 'held' ? parking.settled : []
        for (const { letter, requests } of messages)
          if (requests[0]?.round === 0 && settled.some((one) => one.letter === letter))
            note({ kind: 'parked', id: requests[0].id })
        return parking
      },
    },
  }
}

function handlersOf(processContext: ProcessContext, name: string) {
  const options = { maxAttempts: MAX_ATTEMPTS, backoff: { firstSeconds: 5, capSeconds: 20 } }
  return Object.entries(TYPES).flatMap(([type, rule]) =>
    rule.handlers
      .filter((handler) => handler.startsWith(`${name}/`))
      .map((handler) => {
        const handle = (event: Event, ctx: HandlerContext) =>
          run(processContext, { handler, event: event as Event<EventData>, ctx })
        const onDeadLetter = handler === HOLDING ? ('hold' as const) : ('continue' as const)
        const own = {
          ...(handler !== HOLDING_BY_DEFAULT && { onDeadLetter }),
          ...LIMITS[handler],
          ...(DECLINING.has(handler) && { when: ({ id }: Event) => !isDeclined(handler, id) }),
        }
        return on(type, nameIn(processContext.version, handler).slice(name.length + 1), handle, { ...options, ...own })
      }),
  )
}

type Call = { readonly handler: string; readonly event: Event<EventData>; readonly ctx: HandlerContext }

/** Errors of `ctx.commit` that use up no attempt, unless they report a denial. */
const PASSING = ['CLAIM_LOST', 'TRANSACTION_BUSY', 'UNAVAILABLE', 'OUTCOME_UNKNOWN'] as const

/** How often a handler has blocked the event loop of this process. */
let blocks = 0

/** Runs a handler, and notes how it failed. */
async function run(processContext: ProcessContext, call: Call): Promise<void> {
  const { event, handler, ctx } = call
  const handlerFault = event.data.handlerFault?.handler === handler ? event.data.handlerFault : undefined
  // This is not noted as a failure, so the audit finds it if it uses up an attempt.
  if (handlerFault?.kind === 'waits' && !processContext.isFixed() && processContext.trueClock.random() < 0.7)
    throw retryLater({ seconds: 5, all: handlerFault.times === 1, reason: SECRET })
  const blocksBefore = blocks
  let isBlocked = false
  // The time limit uses up an attempt, even if the handler never ends. But not if another handler has blocked it.
  if (LIMITS[handler]?.timeoutSeconds !== undefined)
    ctx.signal.addEventListener('abort', () => {
      if (ctx.signal.reason?.name !== 'TimeoutError') return
      isBlocked = blocks > blocksBefore && handlerFault?.kind !== 'blocks'
      if (isBlocked) processContext.note({ kind: 'blocked', id: event.id, handler })
      else processContext.note({ kind: 'failure', id: event.id, handler, isPermanent: false })
    })
  try {
    await injectHandlerFault(processContext, handlerFault, call)
    const work = COMMITTING.has(handler) ? commitEffect(processContext, call) : actOutside(processContext, call)
    // A denied commit uses up an attempt, even if the handler swallows it.
    work.catch((error: unknown) => {
      if (isOutboxError(error, 'UNAVAILABLE') && isDenial(String(error.details?.reason)))
        processContext.note({ kind: 'failure', id: event.id, handler, isPermanent: false })
    })
    await (handlerFault?.kind === 'swallows' ? work.catch(() => {}) : work)
    // Only for handlers that commit. Otherwise, the effect outside of AWS would be repeated.
    if (handlerFault?.kind === 'throws-after' && COMMITTING.has(handler)) throw new Error('throws after its commit')
  } catch (error) {
    if (!isBlocked && !PASSING.some((code) => isOutboxError(error, code)))
      processContext.note({ kind: 'failure', id: event.id, handler, isPermanent: isOutboxError(error, 'PERMANENT') })
    throw error
  }
}

async function injectHandlerFault(
  { trueClock, isFixed, scale }: ProcessContext,
  handlerFault: EventData['handlerFault'],
  { event, ctx: { attempt } }: Call,
): Promise<void> {
  const { kind, times = 0 } = handlerFault ?? {}
  if (kind === 'fails' && attempt <= times) throw new Error(`fails for now: ${SECRET}`)
  if ((kind === 'poison' || kind === 'worn') && !isFixed()) throw new Error(`fails until it is fixed: ${SECRET}`)
  if (kind === 'permanent' && !isFixed()) throw permanentError(`refused until it is fixed: ${SECRET}`)
  if (kind === 'slow') await trueClock.sleep(FUNCTION_MS * 0.6)
  if (kind === 'hangs' && attempt === 1) {
    const isAwaited = event.source === WORKER_SOURCE && event.group !== undefined
    await (isAwaited ? trueClock.sleep(FUNCTION_MS * 1.5) : new Promise(() => {}))
    throw new Error('its call has failed after its lease')
  }
  if (kind === 'blocks' && attempt === 1) {
    // Its neighbors start first.
    await trueClock.sleep(FUNCTION_MS / 60)
    blocks += 1
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, (FUNCTION_MS * 0.8) / scale.speed)
  }
  if (kind === 'crashes' && attempt === 1) {
    process.kill(process.pid, 'SIGKILL')
    await trueClock.sleep(FUNCTION_MS * 3)
  }
}

async function actOutside({ note }: ProcessContext, { handler, event }: Call): Promise<void> {
  const { id, source, group, sequence } = event
  note({ kind: 'effect', id, handler, group: group && `${source}/${group}`, sequence })
}

/**
 * Counts the effect. For an event of a group, it also raises the highest number of the group. If that is already
 * higher, the effect is marked as late. The audit knows whether this is allowed.
 */
async function commitEffect({ name }: ProcessContext, { handler, event, ctx }: Call): Promise<void> {
  const { id, source, group, sequence, data } = event
  const update = (pk: string, UpdateExpression: string, more: object): DocumentWrite => ({
    Update: { TableName: EFFECTS_TABLE, Key: { pk }, UpdateExpression, ...more } as DocumentWrite['Update'],
  })
  if (hasPage(handler, id) && ctx.cursor === undefined) {
    const page = update(`P#${handler}#${id}`, 'ADD times :one', { ExpressionAttributeValues: { ':one': 1 } })
    await ctx.commit([page], { next: SECRET })
    return
  }
  const effect = (late: boolean) =>
    update(`E#${handler}#${id}`, 'SET #by = :by, late = :late ADD times :one', {
      ExpressionAttributeNames: { '#by': 'by' },
      ExpressionAttributeValues: { ':by': name, ':late': late, ':one': 1 },
    })
  const highest = update(`H#${handler}#${source}/${group}`, 'SET seq = :seq', {
    ConditionExpression: 'attribute_not_exists(seq) OR seq < :seq',
    ExpressionAttributeValues: { ':seq': sequence },
  })
  // The audit expects exactly these events.
  const events: NewEvent[] = []
  if (handler === 'main/apply' && data.follow)
    events.push({ source: 'shop', type: 'follow', key: `follow-${id}`, data: { of: id } })
  if (handler === 'main/apply' && data.trail !== undefined)
    events.push({ source: 'shop', type: 'trail', group: data.trail, sequence: 'auto', data: { of: id } })
  try {
    await ctx.commit(group === undefined ? [effect(false)] : [effect(false), highest], { events })
  } catch (error) {
    if (group === undefined || !isOutboxError(error, 'CONDITION_FAILED')) throw error
    await ctx.commit([effect(true)], { events })
  }
}
