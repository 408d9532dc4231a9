import {
  type HandlerContext,
  type HandlerOptions,
  on,
  permanentError,
  retryLater,
} from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { createOutbox } from '../../../src/index.ts'
import { isGivenUp } from '../../../src/ledger/format/state.ts'
import { discard, discardRelated, type EventRef, forget, type OutboxSystem, redrive } from '../../../src/ops/index.ts'
import { DAY } from '../../support/durations.ts'
import { bodyFor } from '../../support/identity.ts'
import type { Process } from '../simulator/process.ts'
import type { Act, Setting } from '../simulator/search/scenario.ts'
import { REGION, START } from '../simulator/simulator.ts'
import { count, nameOf, openSite, type Site } from '../simulator/site.ts'
import { watchCopies } from './copy-rules.ts'
import { watchJobs } from './job-rules.ts'

/** `conflict` commits under a condition that fails. `linger` commits, and returns a second later. */
type Run = 'commit' | 'return' | 'throw' | 'permanent' | 'later' | 'conflict' | 'linger' | 'crash'
/** `schedule` writes a timer, which each commit cancels. */
type Command = 'schedule' | 'redrive' | 'redrive-in-sqs' | `${'discard' | 'stop' | 'forget' | 'duplicate'} ${string}`

export type Handling = {
  /** `g1`, `g2` and so on are a group. `k1` and `k2` have none. */
  readonly events: readonly string[]
  /** Default: `a`. */
  readonly handlers?: readonly string[]
  /** What the first runs of a job do. A job is `handler event`. All later runs commit. */
  readonly runs?: Readonly<Record<string, readonly Run[]>>
  /** Default: one attempt. */
  readonly options?: Pick<HandlerOptions, 'maxAttempts' | 'onDeadLetter' | 'rateLimit'>
  readonly pages?: number
  /** Each commit also writes an event. */
  readonly followsUp?: boolean
  /** Default: a Lambda consumer. */
  readonly workers?: number
  readonly batch?: number
  readonly isStandard?: boolean
  /** Faults and commands begin only after the events have been handled, or have become dead letters. */
  readonly startsAtRest?: boolean
  readonly commands?: readonly Command[]
}

const by = 'me'
const TIMER = { source: 'mail', key: 'reminder' }
const Key = { pk: { S: 'none' }, sk: { S: '-' } }
const CONFLICT = { ConditionCheck: { TableName: 'data', Key, ConditionExpression: 'attribute_exists(pk)' } }

/** Scripted handlers in a consumer or in workers, and an operator. */
export function handlers(handling: Handling): Setting {
  const {
    events,
    handlers: names = ['a'],
    runs = {},
    options = {},
    pages = 1,
    workers = 0,
    batch = 10,
    isStandard = false,
  } = handling
  const scripts = new Map(Object.entries(runs).map(([job, script]) => [job, [...script]]))
  const handle = async (process: Process, name: string, event: Event, context: HandlerContext): Promise<unknown> => {
    if (!process.isAlive()) return new Promise(() => {})
    const job = `${name} ${nameOf(event)}`
    const run = (site.faultsAreOff() ? undefined : scripts.get(job)?.shift()) ?? 'commit'
    const page: number = context.cursor ?? 1
    site.transcript.tell(process.name, `runs ${job}: ${run}`)
    rules.starts(process, job, ['throw', 'permanent', 'conflict'].includes(run))
    switch (run) {
      case 'return':
        return void rules.returned.add(job)
      case 'throw':
        throw new Error('broken')
      case 'permanent':
        throw permanentError('broken')
      case 'later':
        throw retryLater({ seconds: 5 })
      case 'conflict':
        return context.commit([CONFLICT])
      case 'crash':
        return new Promise(() => process.kill('crashes in its handler'))
    }
    const followUps = handling.followsUp ? [{ source: 'mail', type: 'follow-up', data: page }] : []
    await count(name, { key: `${nameOf(event)}.${page}` } as Event, context, {
      next: page < pages && page + 1,
      events: followUps,
      ...(handling.commands?.includes('schedule') && { cancels: [TIMER] }),
    })
    return run === 'linger' ? process.clock.sleep(1000) : undefined
  }
  const site: Site = openSite({
    seed: 0,
    runner: workers > 0 ? 'worker' : 'Lambda consumer',
    workers,
    batch,
    isStandard,
    leaseSeconds: 5,
    onAccept: (accepted) => copies?.accepted(accepted),
    handlers: (process) =>
      names.map((name) =>
        on('t', name, (event, context) => handle(process, name, event, context), {
          maxAttempts: 1,
          onDeadLetter: 'continue',
          ...options,
        }),
      ),
  })
  const { scheduler, queue, deadLetters, sqs, outbox } = site
  const copies = workers === 0 ? watchCopies(site) : undefined
  const written = events.map((name) => site.write(name.startsWith('g') ? 'g' : undefined, { data: `secret-${name}` }))
  const rules = watchJobs(site, { events: written, handlers: names, pages, options })
  // Another worker takes the place of a frozen one. The site restarts those that crash.
  if (workers === 1)
    site.onStop((process) =>
      scheduler.in(3000, () => process.role === 'consumer' && process.isFrozen() && site.employ()),
    )

  let isRedriven = false
  const operate = async (system: OutboxSystem, command: Command): Promise<unknown> => {
    if (command === 'redrive')
      return redrive(system, {
        select: { all: true },
        by,
        outOfOrder: true,
        onOutcome: ({ outcome }) => (isRedriven ||= outcome === 'done'),
      })
    if (command === 'redrive-in-sqs') return moveBack()
    const [verb, name = ''] = command.split(' ')
    const { id, names: ref, group } = written[events.indexOf(name)] as (typeof written)[number]
    if (verb === 'duplicate') {
      const MessageBody = bodyFor(ref, { type: 't', data: `secret-${name}` })
      const order = { MessageGroupId: group === undefined ? id : `shop/${group}`, MessageDeduplicationId: 'duplicate' }
      return sqs.put(queue.name, { Id: '0', MessageBody, ...(!isStandard && order) })
    }
    rules.abandoned.add(name)
    if (verb === 'discard')
      return discard(system, {
        select: { ids: [id] },
        by,
        reason: 'a test',
        onOutcome: ({ outcome }) => outcome === 'done' && rules.stopped.add(name),
      })
    if (verb === 'stop') {
      const { stopped } = await discardRelated(system, ref as EventRef, { by, reason: 'a test' })
      return stopped && rules.stopped.add(name)
    }
    const { unchecked } = await forget(system, ref as EventRef, { by, undelivered: true })
    return unchecked === undefined && rules.forgotten.add(name)
  }
  const moveBack = async (): Promise<void> => {
    for (const { body, attributes, groupId, messageId, handle = '' } of deadLetters.receive(10)) {
      const entry = { Id: '0', MessageBody: body, MessageAttributes: attributes, MessageGroupId: groupId }
      await sqs.put(queue.name, { ...entry, MessageDeduplicationId: messageId } as never)
      deadLetters.delete(handle)
      isRedriven = true
    }
  }
  const schedule = (process: Process): Promise<unknown> => {
    const table = { client: site.dynamo.clientFor(process), tableName: 'outbox', region: REGION, clock: process.clock }
    return createOutbox(table).transact({ events: [{ ...TIMER, type: 'due', data: null, deliverAt: START + DAY }] })
  }
  /** An operator repeats a command that has failed or crashed. */
  const unfinished = new Set<Command>()
  const actOf = (command: Command): Act => ({
    name: command,
    role: 'operator',
    run: async (process) => {
      unfinished.add(command)
      if (command === 'schedule') await schedule(process)
      else await operate({ ...site.systemOf(process), ...(workers === 0 && { workerSources: [] }) }, command)
      unfinished.delete(command)
    },
  })
  const hasRows = (shards: string): boolean => outbox.items().some(({ shard }) => shard?.S?.startsWith(shards))
  return {
    simulator: site,
    given: handling.startsAtRest ? [] : undefined,
    acts: (handling.commands ?? []).map(actOf),
    hasWork: () => (workers > 0 ? hasRows('w#') : Object.values(queue.depth()).some(Boolean)),
    isResident: ({ role }) => workers > 0 && role === 'consumer',
    memory: () => [[...scripts], [...unfinished], isRedriven, rules.memory()],
    *repairs() {
      copies?.checkAtRest()
      if (isRedriven && site.rows().some((row) => isGivenUp(row) && row.round === 0))
        site.violation('lost: a redrive has had no effect')
      yield* [...unfinished].map(actOf)
      if (site.rows().some(isGivenUp) || hasRows('d#')) yield actOf('redrive')
    },
    checkEnd: () => {
      rules.checkEnd()
      if (hasRows('t#')) site.violation('stopped: a commit has canceled the timer, which is still scheduled')
      const { length } = outbox.items().filter(({ type }) => type?.S === 'follow-up')
      if (handling.followsUp && length !== site.effects.length)
        site.violation(`lost: the commits wrote ${length} events`)
    },
  }
}
